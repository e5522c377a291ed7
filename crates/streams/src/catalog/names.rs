//! `NameMap`: maps the names of the catalog's table namespaces to sealed stores. A name is never reassigned while its
//! store exists. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A sealed dataset that was found in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FoundStore {
    pub(super) bucket: String,
    /// The store's folder within the bucket.
    pub(super) path: String,
    pub(super) store: StoreRef,
}

/// The store and dataset that a table namespace of the catalog refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoreRef {
    /// The URL of the store, without a trailing slash.
    pub(super) url: String,
    pub(super) dataset: String,
}

/// The names of the catalog's table namespaces, each with the store that it refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NameMap(pub(super) BTreeMap<String, StoreRef>);

impl NameMap {
    /// Assigns the namespace name `name` to a store that a plan file specifies. The user chose this name explicitly, so
    /// it overrides any earlier assignment.
    pub(super) fn assign_planned(&mut self, name: String, store: StoreRef) {
        self.0.insert(name, store);
    }

    /// Names the stores of one bucket that have no name yet. A store gets the name of its dataset. If that name is
    /// taken, or several new stores compete for it, the name is qualified with the bucket, the path and finally a
    /// number.
    pub(super) fn assign_found(&mut self, found: &[FoundStore]) {
        let new: Vec<&FoundStore> = found
            .iter()
            .filter(|candidate| !self.0.values().any(|assigned| *assigned == candidate.store))
            .collect();
        for candidate in &new {
            let bucket = &candidate.bucket;
            let dataset = &candidate.store.dataset;
            let is_unique = new.iter().filter(|other| other.store.dataset == *dataset).count() == 1;
            let path = candidate.path.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
            let short =
                if is_unique { vec![dataset.clone(), format!("{bucket}_{dataset}")] } else { Vec::new() };
            let long = format!("{bucket}_{path}_{dataset}");
            let numbered = (2..=self.0.len() + 2).map(|number| format!("{long}_{number}"));
            let is_free = |name: &String| !self.0.contains_key(name);
            if let Some(name) = short.into_iter().chain([long.clone()]).chain(numbered).find(is_free) {
                self.0.insert(name, candidate.store.clone());
            }
        }
    }

    /// Returns the names of the stores with this dataset.
    pub(super) fn names_for_dataset<'a>(&'a self, dataset: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(_, store)| store.dataset == dataset).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(searches: &[&[&str]]) -> Vec<(String, String)> {
        let mut names = NameMap::default();
        for paths in searches {
            let found = |path: &&str| {
                let store = StoreRef { url: (*path).to_owned(), dataset: "w".to_owned() };
                FoundStore { bucket: "b".to_owned(), path: (*path).to_owned(), store }
            };
            names.assign_found(&paths.iter().map(found).collect::<Vec<_>>());
        }
        names.0.into_iter().map(|(name, store)| (name, store.url)).collect()
    }

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, url)| ((*name).to_owned(), (*url).to_owned())).collect()
    }

    #[test]
    fn a_name_stays_with_its_store_when_others_appear() {
        let found = names(&[&["prod"], &["staging", "prod"], &["a/test", "prod", "staging"]]);
        assert_eq!(found, pairs(&[("b_a_test_w", "a/test"), ("b_w", "staging"), ("w", "prod")]));
    }

    #[test]
    fn no_store_gets_a_name_that_two_want_at_once() {
        assert_eq!(
            names(&[&["prod", "staging"]]),
            pairs(&[("b_prod_w", "prod"), ("b_staging_w", "staging")])
        );
    }
}
