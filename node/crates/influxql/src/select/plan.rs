//! Splits the columns of a `SELECT` into inputs, which are computed from points, and formulas on these.

use super::{aggregate::Aggregate, transform::Transform};
use crate::{
    Error,
    syntax::{Expression, Key, NANOS_PER_MILLI, Operator, Select},
    value::Value,
};
use std::collections::HashSet;

/// Maximum number of inputs of a statement.
const INPUTS_MAX: usize = 256;

/// A tag or a field, with the functions that apply to it.
pub(super) struct Input {
    pub(super) key: Key,
    pub(super) aggregate: Option<Aggregate>,
    /// The innermost comes first.
    pub(super) transforms: Vec<Transform>,
}

pub(super) enum Formula {
    Number(f64),
    Input(usize),
    Binary(Box<Formula>, Operator, Box<Formula>),
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) inputs: Vec<Input>,
    pub(super) formulas: Vec<Formula>,
    /// `time`, and the name of each formula.
    pub(super) columns: Vec<String>,
    /// True for `SELECT *`, whose columns are known only at the end.
    pub(super) has_wildcard: bool,
}

impl Plan {
    pub(super) fn new(select: &Select) -> Result<Plan, Error> {
        let mut plan = Plan { columns: vec!["time".to_owned()], ..Plan::default() };
        let is_time =
            |expression: &Expression| matches!(expression, Expression::Key(key) if key.name == "time");
        let columns: Vec<_> = select.columns.iter().filter(|(expression, _)| !is_time(expression)).collect();
        plan.has_wildcard = matches!(columns[..], [(Expression::Wildcard, None)]);
        let mut taken: HashSet<String> = columns.iter().filter_map(|(_, alias)| alias.clone()).collect();
        for (expression, alias) in columns.into_iter().filter(|_| !plan.has_wildcard).collect::<Vec<_>>() {
            let mut names = Vec::new();
            let formula = plan.formula(expression, select, &mut names)?;
            if names.is_empty() {
                return Err(Error::invalid("a column must have a field"));
            }
            let name = names.join("_");
            let mut candidates =
                (0..).map(|count| if count == 0 { name.clone() } else { format!("{name}_{count}") });
            plan.columns.extend(alias.clone().or_else(|| candidates.find(|name| taken.insert(name.clone()))));
            plan.formulas.push(formula);
        }
        plan.check(select).map(|()| plan)
    }

    /// Plans `SELECT *` for the keys that have occurred.
    pub(super) fn expand(&mut self, keys: impl Iterator<Item = Key>) {
        for key in keys {
            self.columns.push(key.name.clone());
            self.formulas.push(Formula::Input(self.inputs.len()));
            self.inputs.push(Input { key, aggregate: None, transforms: Vec::new() });
        }
    }

    pub(super) fn has_aggregates(&self) -> bool {
        self.inputs.iter().any(|input| input.aggregate.is_some())
    }

    /// Returns true if all inputs are the same aggregate of the same field.
    pub(super) fn has_one_call(&self) -> bool {
        self.inputs
            .windows(2)
            .all(|pair| (pair[0].aggregate, &pair[0].key.name) == (pair[1].aggregate, &pair[1].key.name))
    }

    pub(super) fn has_transforms(&self) -> bool {
        self.inputs.iter().any(|input| !input.transforms.is_empty())
    }

    fn check(&self, select: &Select) -> Result<(), Error> {
        let kind = |input: &Input| {
            (input.aggregate.is_some(), input.aggregate.is_none() && input.transforms.is_empty())
        };
        if self.inputs.is_empty() && !self.has_wildcard {
            Err(Error::invalid("a column must have a field"))
        } else if self.inputs.len() > INPUTS_MAX {
            Err(Error::invalid(format!("a statement has more than {INPUTS_MAX} fields and functions")))
        } else if self.inputs.windows(2).any(|pair| kind(&pair[0]) != kind(&pair[1])) {
            Err(Error::unsupported("mixing aggregate and non-aggregate columns"))
        } else if select.windows.is_some() && !self.has_aggregates() {
            Err(Error::invalid("GROUP BY time() requires an aggregate such as mean()"))
        } else if select.windows.is_none() && self.has_aggregates() && self.has_transforms() {
            Err(Error::invalid("a transform of an aggregate requires GROUP BY time()"))
        } else {
            Ok(())
        }
    }

    fn formula<'e>(
        &mut self,
        expression: &'e Expression,
        select: &Select,
        names: &mut Vec<&'e str>,
    ) -> Result<Formula, Error> {
        match expression {
            Expression::Number(number) => return Ok(Formula::Number(*number)),
            Expression::Binary(left, operator, right) => {
                let left = self.formula(left, select, names)?.into();
                return Ok(Formula::Binary(left, *operator, self.formula(right, select, names)?.into()));
            }
            Expression::Key(Key { name, .. }) | Expression::Call(name, _) => names.push(name),
            Expression::Duration(_) | Expression::Wildcard => {}
        }
        self.inputs.push(input(expression, select)?);
        Ok(Formula::Input(self.inputs.len() - 1))
    }
}

fn input(expression: &Expression, select: &Select) -> Result<Input, Error> {
    let (name, arguments) = match expression {
        Expression::Key(key) => {
            return Ok(Input { key: key.clone(), aggregate: None, transforms: Vec::new() });
        }
        Expression::Call(name, arguments) => (name.as_str(), arguments),
        Expression::Wildcard => return Err(Error::unsupported("* in a function or beside other columns")),
        _ => return Err(Error::unsupported("an argument other than a field or a function")),
    };
    if let Some(aggregate) = Aggregate::parse(name) {
        let mut input = input(&arguments[0], select)?;
        if arguments.len() > 1 || input.aggregate.replace(aggregate).is_some() || !input.transforms.is_empty()
        {
            return Err(Error::invalid(format!("{name}() takes one field")));
        }
        return Ok(input);
    }
    let is_non_negative = name.starts_with("non_negative_");
    let transform = match (name, &arguments[1..]) {
        ("difference" | "non_negative_difference", []) => {
            Transform::Change { unit_ms: None, is_non_negative }
        }
        ("derivative" | "non_negative_derivative", []) => Transform::Change {
            unit_ms: Some(select.windows.map_or(1_000, |windows| windows.length) as f64),
            is_non_negative,
        },
        ("derivative" | "non_negative_derivative", [Expression::Duration(nanos @ 1..)]) => {
            Transform::Change { unit_ms: Some(*nanos as f64 / NANOS_PER_MILLI as f64), is_non_negative }
        }
        ("cumulative_sum", []) => Transform::CumulativeSum,
        ("moving_average", [Expression::Number(count)]) if *count >= 2.0 && count.fract() == 0.0 => {
            Transform::MovingAverage(*count as u32)
        }
        ("difference" | "non_negative_difference" | "cumulative_sum", _) => {
            return Err(Error::invalid(format!("{name}() takes one argument")));
        }
        ("derivative" | "non_negative_derivative", _) => {
            return Err(Error::invalid(format!(
                "the second argument of {name}() must be a positive duration"
            )));
        }
        ("moving_average", _) => {
            return Err(Error::invalid("the second argument of moving_average() must be an integer above 1"));
        }
        _ => return Err(Error::unsupported(format_args!("the function {name}()"))),
    };
    let mut input = input(&arguments[0], select)?;
    input.transforms.push(transform);
    Ok(input)
}

impl Formula {
    pub(super) fn evaluate(&self, inputs: &[Option<Value>]) -> Option<Value> {
        match self {
            Formula::Number(number) => Some(Value::Computed(*number)),
            Formula::Input(index) => inputs[*index].clone(),
            Formula::Binary(left, operator, right) => {
                let (left, right) = (left.evaluate(inputs)?.number()?, right.evaluate(inputs)?.number()?);
                Some(Value::Computed(operator.apply(left, right)))
            }
        }
    }
}
