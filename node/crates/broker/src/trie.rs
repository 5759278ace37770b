//! A trie of patterns. A lookup costs nothing for the patterns that do not match.

use crate::address::{ONE, REST, names};
use std::collections::HashMap;

/// Values by pattern.
#[derive(Debug)]
pub struct Trie<T> {
    values: Vec<T>,
    /// By name or wildcard.
    children: HashMap<Box<str>, Trie<T>>,
}

impl<T> Default for Trie<T> {
    fn default() -> Trie<T> {
        Trie { values: Vec::new(), children: HashMap::new() }
    }
}

impl<T> Trie<T> {
    /// Returns true if the trie has no values.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.children.is_empty()
    }

    /// Adds a value. The caller limits the number of names in a pattern, which is the depth of recursion here.
    pub fn insert(&mut self, pattern: &str, value: T) {
        let node = names(pattern).fold(self, |node, name| node.children.entry(name.into()).or_default());
        node.values.reserve_exact(usize::from(node.values.is_empty()));
        node.values.push(value);
    }

    /// Removes the values of a pattern that `is_removed` selects.
    pub fn remove(&mut self, pattern: &str, is_removed: impl Fn(&T) -> bool) {
        self.remove_below(names(pattern), &is_removed);
    }

    fn remove_below<'a>(
        &mut self,
        mut names: impl Iterator<Item = &'a str>,
        is_removed: &impl Fn(&T) -> bool,
    ) {
        let Some(name) = names.next() else { return self.values.retain(|value| !is_removed(value)) };
        if let Some(child) = self.children.get_mut(name) {
            child.remove_below(names, is_removed);
            if child.is_empty() {
                self.children.remove(name);
            }
        }
    }

    /// Visits the values of all patterns that match an address.
    pub fn visit<'t>(&'t self, address: &str, mut visit: impl FnMut(&'t T)) {
        self.visit_below(names(address), &mut visit);
    }

    fn visit_below<'t, 'a>(
        &'t self,
        mut names: impl Iterator<Item = &'a str> + Clone,
        visit: &mut impl FnMut(&'t T),
    ) {
        if let Some(rest) = self.children.get(REST) {
            rest.values.iter().for_each(&mut *visit);
        }
        let Some(name) = names.next() else { return self.values.iter().for_each(visit) };
        for child in [name, ONE].into_iter().filter_map(|name| self.children.get(name)) {
            child.visit_below(names.clone(), visit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::{matches, tests::pattern};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_trie_finds_exactly_the_matching_patterns(
            patterns in prop::collection::vec("([ab+]/){0,3}[ab+#]", 0..20),
            address in "([ab]/){0,3}[ab]",
        ) {
            let patterns: Vec<String> = patterns.iter().map(|text| pattern(text)).collect();
            let address = pattern(&address);
            let mut trie = Trie::default();
            for (number, pattern) in patterns.iter().enumerate() {
                trie.insert(pattern, number);
            }
            let mut found = Vec::new();
            trie.visit(&address, |number| found.push(*number));
            found.sort_unstable();
            let expected: Vec<usize> = (0..patterns.len()).filter(|n| matches(&patterns[*n], &address)).collect();
            prop_assert_eq!(found, expected);
            for (number, pattern) in patterns.iter().enumerate() {
                trie.remove(pattern, |value| *value == number);
            }
            prop_assert!(trie.is_empty());
        }
    }
}
