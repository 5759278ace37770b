//! A container with a limit keeps its newest instances without a gap: every read returns the latest instances stored by
//! then, up to the limit.

use std::collections::HashMap;

/// Compares the listings of a container that keeps `max` instances with `order`, the sequence of all instances that
/// were ever stored in it. The last listing must have been read after all writes.
///
/// # Errors
/// A description of every violation, one per line.
pub fn check(order: &[String], listings: &[Vec<String>], max: usize) -> Result<(), String> {
    let places: HashMap<&str, usize> =
        order.iter().enumerate().map(|(place, content)| (content.as_str(), place)).collect();
    let mut violations = Vec::new();
    for (number, listing) in listings.iter().enumerate() {
        let first = listing.first().map(|content| places.get(content.as_str()).copied());
        let (from, to) = match first {
            Some(Some(from)) => (from, from + listing.len()),
            Some(None) => {
                violations.push(format!("{} is listed but was never stored", listing[0]));
                continue;
            }
            None => (0, 0),
        };
        if order.get(from..to) != Some(listing) {
            let expected = &order[from..to.min(order.len())];
            violations.push(format!("the container lists {listing:?}, but the stored order is {expected:?}"));
        } else if listing.len() > max {
            violations.push(format!("{} instances are kept, but the limit is {max}", listing.len()));
        } else if from > 0 && listing.len() < max {
            violations
                .push(format!("only {} instances are kept although {from} were evicted", listing.len()));
        } else if number + 1 == listings.len() && to < order.len() {
            violations.push(format!("{} is missing from the final listing", order[to]));
        }
    }
    if violations.is_empty() { Ok(()) } else { Err(violations.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads are separated by `|`, instances by blanks.
    fn check_text(order: &str, looks: &str) -> Result<(), String> {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        check(&words(order), &looks.split('|').map(words).collect::<Vec<_>>(), 2)
    }

    #[test]
    fn each_violation_is_detected() {
        assert_eq!(check_text("a b c d", " | a | a b | b c | b c | c d"), Ok(()));
        assert_eq!(check_text("", ""), Ok(()));
        assert!(check_text("a b c d", "a c | c d").unwrap_err().contains("lists [\"a\", \"c\"]"));
        assert!(check_text("a b c", "c b").unwrap_err().contains("but the stored order is"));
        assert!(check_text("a b c", "b c d").unwrap_err().contains("but the stored order is"));
        assert!(check_text("a b c", "a b c").unwrap_err().contains("3 instances are kept"));
        assert!(check_text("a b c", "c").unwrap_err().contains("only 1 instances are kept"));
        assert!(check_text("a b c", "a b").unwrap_err().contains("c is missing from the final listing"));
        assert!(check_text("a b", "z").unwrap_err().contains("never stored"));
    }
}
