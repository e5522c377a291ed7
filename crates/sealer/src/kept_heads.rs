//! `KeptHeads`: decides how long the tables of unsealed records stay readable after newer ones were made. Pure.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chunk_store::Manifest;

/// How long older tables stay readable after newer ones took their place, and up to which total size.
const TIME: Duration = Duration::from_mins(10);
const BYTES_MAX: u64 = 256 << 20;

/// The tables that can be read, the newest last, each with the time until which it was listed. No directory is
/// here twice.
#[derive(Debug, Default)]
pub(crate) struct KeptHeads(VecDeque<(Duration, Arc<Manifest>)>);

impl KeptHeads {
    /// Adds new tables, and returns the old ones that are to be deleted.
    pub(crate) fn add(&mut self, new: &Arc<Manifest>, now: Duration) -> Vec<Arc<Manifest>> {
        if let Some((listed_until, _)) = self.0.back_mut() {
            *listed_until = now;
        }
        // Directories are named by their content, so a rollback can bring one back.
        self.0.retain(|(_, kept)| kept.path != new.path);
        self.0.push_back((now, Arc::clone(new)));
        let mut all: u64 = self.0.iter().map(|(_, kept)| kept.bytes()).sum();
        let mut old = Vec::new();
        // The previous tables always stay, because they were listed until now.
        while self.0.len() > 2
            && let Some((listed_until, oldest)) = self.0.front()
            && (now.saturating_sub(*listed_until) > TIME || all > BYTES_MAX)
        {
            all -= oldest.bytes();
            old.extend(self.0.pop_front().map(|(_, manifest)| manifest));
        }
        old
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Adds heads at these minutes, and returns those that were to be deleted.
    fn deleted(heads: &[(&str, u64)]) -> Vec<String> {
        let mut kept = KeptHeads::default();
        let head = |path: &str| Manifest {
            chunk: String::new(),
            dataset: String::new(),
            files: BTreeMap::new(),
            first_block: 0,
            first_transid: 1,
            gaps: Vec::new(),
            last_block: 0,
            last_hash: None,
            last_record: String::new(),
            last_transid: 1,
            path: path.to_owned(),
            previous: None,
            replaces: Vec::new(),
            sequence: 1,
            version: 1,
        };
        let add =
            |(path, minute): &(&str, u64)| kept.add(&Arc::new(head(path)), Duration::from_mins(*minute));
        heads.iter().flat_map(add).map(|old| old.path.clone()).collect()
    }

    #[test]
    fn a_head_that_a_rollback_brings_back_keeps_its_files() {
        assert_eq!(deleted(&[("a", 0), ("b", 0), ("a", 11)]), [""; 0]);
    }

    #[test]
    fn a_head_stays_for_ten_minutes_after_it_was_last_listed() {
        assert_eq!(deleted(&[("a", 0), ("b", 60), ("c", 61), ("d", 70)]), [""; 0]);
        assert_eq!(deleted(&[("a", 0), ("b", 60), ("c", 61), ("d", 71)]), ["a"]);
    }
}
