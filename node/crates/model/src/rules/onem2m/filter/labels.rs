//! Expressions over labels of the form `key:value` (`lbq`).

/// One expression: `color`, `NT color`, `color EQ red`, `color NE red`, `color IN (a,b)` or `color NI (a,b)`.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct LabelTest {
    key: String,
    /// `None`: the key is enough.
    values: Option<Vec<String>>,
    is_negated: bool,
}

impl LabelTest {
    pub(super) fn parse(text: &str) -> Option<LabelTest> {
        let mut words = text.trim().splitn(3, ' ');
        let (key, values, is_negated) = match (words.next()?, words.next(), words.next().map(str::trim)) {
            ("", ..) => return None,
            (key, None, _) => (key, None, false),
            ("NT", Some(key), None) => (key, None, true),
            (key, Some(operator @ ("EQ" | "NE")), Some(value)) => {
                (key, Some(vec![value.to_owned()]), operator == "NE")
            }
            (key, Some(operator @ ("IN" | "NI")), Some(list)) => {
                let values = list.strip_prefix('(')?.strip_suffix(')')?.split(',');
                (key, Some(values.map(|value| value.trim().to_owned()).collect()), operator == "NI")
            }
            _ => return None,
        };
        Some(LabelTest { key: key.to_owned(), values, is_negated })
    }

    /// `NE` and `NI` hold only for resources that have the key.
    pub(super) fn holds(&self, labels: &[String]) -> bool {
        let pairs = labels.iter().map(|label| label.split_once(':').unwrap_or((label, "")));
        let own: Vec<&str> = pairs.filter(|(key, _)| *key == self.key).map(|(_, value)| value).collect();
        match &self.values {
            None => own.is_empty() == self.is_negated,
            Some(values) => {
                !own.is_empty() && values.iter().any(|value| own.contains(&value.as_str())) != self.is_negated
            }
        }
    }
}
