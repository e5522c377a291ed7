//! `Names`: which store each namespace stands for. A name never moves to another store while its own is there.
//! Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A sealed dataset that was found in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) bucket: String,
    /// Its folder in the bucket.
    pub(super) path: String,
    pub(super) store: Named,
}

/// What a name stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Named {
    /// The URL of the store, without a slash at its end.
    pub(super) url: String,
    pub(super) dataset: String,
}

/// The names that were given so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Names(pub(super) BTreeMap<String, Named>);

impl Names {
    /// Gives a name to a store that a plan names. The user has said what the name means, so that counts most.
    pub(super) fn plan(&mut self, name: String, store: Named) {
        self.0.insert(name, store);
    }

    /// Names the new ones among the stores of one bucket. A store has the name of its dataset, unless another one
    /// has that already, or several in this bucket want it.
    pub(super) fn add(&mut self, found: &[Found]) {
        let new: Vec<&Found> =
            found.iter().filter(|one| !self.0.values().any(|known| *known == one.store)).collect();
        for one in &new {
            let (bucket, dataset) = (&one.bucket, &one.store.dataset);
            let is_alone = new.iter().filter(|other| other.store.dataset == *dataset).count() == 1;
            let path = one.path.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
            let short = [dataset.clone(), format!("{bucket}_{dataset}")].into_iter().filter(|_| is_alone);
            let long = format!("{bucket}_{path}_{dataset}");
            let numbered = (2..=self.0.len() + 2).map(|number| format!("{long}_{number}"));
            let is_free = |name: &String| !self.0.contains_key(name);
            if let Some(name) = short.chain([long.clone()]).chain(numbered).find(is_free) {
                self.0.insert(name, one.store.clone());
            }
        }
    }

    /// Returns the names of the stores with this dataset.
    pub(super) fn of_dataset<'a>(&'a self, dataset: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(_, store)| store.dataset == dataset).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(searches: &[&[&str]]) -> Vec<(String, String)> {
        let mut names = Names::default();
        for paths in searches {
            let found = |path: &&str| {
                let store = Named { url: (*path).to_owned(), dataset: "w".to_owned() };
                Found { bucket: "b".to_owned(), path: (*path).to_owned(), store }
            };
            names.add(&paths.iter().map(found).collect::<Vec<_>>());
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
