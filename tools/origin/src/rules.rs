//! `Rules`: the plans that are in effect, and how many requests for each path each of them has met. The same
//! requests in the same order always get the same faults.

use std::collections::HashMap;

use crate::content::mix;
use crate::fault::{Fault, Plan, When};

#[derive(Debug, Default)]
pub(crate) struct Rules {
    /// The longest prefix first. Rules with the same prefix are in the order in which they were added.
    rules: Vec<Rule>,
    /// The `Authorization` header that every request needs.
    pub(crate) authorization: Option<String>,
}

#[derive(Debug)]
struct Rule {
    prefix: String,
    plan: Plan,
    request_counts: HashMap<String, u64>,
}

impl Rules {
    pub(crate) fn add(&mut self, prefix: &str, plan: Plan) {
        let index = self.rules.partition_point(|rule| rule.prefix.len() >= prefix.len());
        self.rules.insert(index, Rule { prefix: prefix.to_owned(), plan, request_counts: HashMap::new() });
    }

    pub(crate) fn remove(&mut self, prefix: &str) {
        self.rules.retain(|rule| rule.prefix != prefix);
    }

    pub(crate) fn clear(&mut self) {
        self.rules.clear();
    }

    pub(crate) fn is_authorized(&self, authorization: Option<&str>) -> bool {
        self.authorization.is_none() || self.authorization.as_deref() == authorization
    }

    pub(crate) fn pick(&mut self, path: &str) -> Option<Fault> {
        self.rules
            .iter_mut()
            .filter(|rule| path.starts_with(&rule.prefix))
            .find_map(|rule| rule.applies_to(path).then(|| rule.plan.fault.clone()))
    }
}

impl Rule {
    fn applies_to(&mut self, path: &str) -> bool {
        let count = self.request_counts.entry(path.to_owned()).or_insert(0);
        *count += 1;
        match self.plan.when {
            When::Always => true,
            When::First(first) => *count <= first,
            When::Every(nth) => nth != 0 && count.is_multiple_of(nth),
            When::Share { percent, seed } => {
                let path_hash = path.bytes().fold(mix(seed), |hash, byte| mix(hash ^ u64::from(byte)));
                mix(path_hash ^ *count) % 100 < u64::from(percent)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picks(rules: &mut Rules, path: &str, count: usize) -> Vec<bool> {
        (0..count).map(|_| rules.pick(path).is_some()).collect()
    }

    /// Fails when paths share a counter or the counts are off by one.
    #[test]
    fn first_and_every_count_each_path_for_itself() {
        let mut rules = Rules::default();
        rules.add("a", Plan::first(2, Fault::Hang));
        rules.add("b", Plan::every(3, Fault::Hang));
        assert_eq!(picks(&mut rules, "a1", 3), [true, true, false]);
        assert_eq!(picks(&mut rules, "a2", 3), [true, true, false]);
        assert_eq!(picks(&mut rules, "b", 6), [false, false, true, false, false, true]);
    }

    /// Fails when a share is not repeatable or far from its percentage.
    #[test]
    fn a_share_is_the_same_in_each_run_and_near_its_percentage() {
        let run = || {
            let mut rules = Rules::default();
            rules.add("", Plan::share(30, 9, Fault::Hang));
            (0..2000).map(|n| rules.pick(&format!("file{}", n % 100)).is_some()).collect::<Vec<_>>()
        };
        assert_eq!(run(), run());
        let hits = run().iter().filter(|hit| **hit).count();
        assert!((540..660).contains(&hits), "{hits} of 2000");
    }

    /// Fails when a general plan hides a special one, or a later plan of the same prefix an earlier one.
    #[test]
    fn the_longest_prefix_decides_and_then_the_order_of_adding() {
        let mut rules = Rules::default();
        rules.add("", Plan::always(Fault::NotFound));
        rules.add("a/", Plan::first(1, Fault::Hang));
        rules.add("a/", Plan::first(1, Fault::Short));
        let picked: Vec<_> = (0..3).filter_map(|_| rules.pick("a/x")).collect();
        assert_eq!(picked, [Fault::Hang, Fault::Short, Fault::NotFound]);
    }
}
