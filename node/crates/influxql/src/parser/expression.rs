//! Parses the columns of a `SELECT`.

use super::{DEPTH_MAX, Parser, scanner::Quantity, too_deep};
use crate::{
    Error,
    syntax::{Expression, Key, Operator},
};

/// The operators, by rising precedence.
const LEVELS: [&[(&str, Operator)]; 2] = [
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("/", Operator::Divide), ("%", Operator::Modulo)],
];

impl Parser<'_> {
    pub(super) fn column(&mut self) -> Result<(Expression, Option<String>), Error> {
        let mut operands = 0;
        let expression = self.operation(0, &mut operands)?;
        Ok((expression, self.scanner.eat_words("AS").then(|| self.scanner.name()).transpose()?))
    }

    /// Completes a name with its type, if it has one.
    pub(super) fn key(&mut self, name: String) -> Result<Key, Error> {
        let (may_be_tag, may_be_field) = match self.scanner.eat("::") {
            true if self.scanner.eat_words("tag") => (true, false),
            true if self.scanner.eat_words("field") => (false, true),
            true => return Err(Error::unsupported(format_args!("the cast ::{}", self.scanner.word()))),
            false => (true, true),
        };
        Ok(Key { name, may_be_tag, may_be_field })
    }

    /// The number of operands also limits the depth of the tree.
    fn operation(&mut self, level: usize, operands: &mut usize) -> Result<Expression, Error> {
        let Some(operators) = LEVELS.get(level) else { return self.operand(operands) };
        let mut left = self.operation(level + 1, operands)?;
        while let Some((_, operator)) = operators.iter().find(|(symbol, _)| self.scanner.eat(symbol)) {
            left = Expression::Binary(left.into(), *operator, self.operation(level + 1, operands)?.into());
        }
        Ok(left)
    }

    fn operand(&mut self, operands: &mut usize) -> Result<Expression, Error> {
        *operands += 1;
        if *operands > DEPTH_MAX {
            return Err(too_deep());
        }
        match self.scanner.quantity()? {
            Some(Quantity::Integer(number)) => return Ok(Expression::Number(number as f64)),
            Some(Quantity::Float(number)) => return Ok(Expression::Number(number)),
            Some(Quantity::Duration(nanos)) => return Ok(Expression::Duration(nanos)),
            None => {}
        }
        if self.scanner.eat("*") {
            return Ok(Expression::Wildcard);
        }
        if self.scanner.eat("-") {
            let negative = Expression::Number(-1.0).into();
            return Ok(Expression::Binary(negative, Operator::Multiply, self.operand(operands)?.into()));
        }
        if self.scanner.eat("(") {
            let inner = self.operation(0, operands)?;
            return self.scanner.expect(")").map(|()| inner);
        }
        if self.scanner.is_at("/") {
            return Err(Error::unsupported("a regular expression for fields"));
        }
        if self.scanner.eat_words("DISTINCT") {
            return Err(Error::unsupported("the function distinct()"));
        }
        let name = self.scanner.name()?;
        if !self.scanner.eat("(") {
            return self.key(name).map(Expression::Key);
        }
        let arguments = self.list(|parser| parser.operation(0, operands))?;
        self.scanner.expect(")").map(|()| Expression::Call(name.to_ascii_lowercase(), arguments))
    }
}
