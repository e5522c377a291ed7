//! Schemas and views in a run: every acknowledged edit holds on every later server.

use host::locked;
use serde_json::json;

use super::run::Run;
use crate::{DefinitionMap, EditDefinitions, Target};

/// Few enough that a backup often has an older value of a key, or one that was removed since.
const KEYS: u64 = 4;

impl Run {
    /// Edits a definition in every third step. It draws no random number, so each seed keeps its other operations.
    pub(super) fn edit_definitions(&mut self) {
        // With a withheld journal, the owner may refuse all changes.
        if !self.step.is_multiple_of(3) || *locked(&self.bucket.is_journal_withheld) {
            return;
        }
        let key = format!("view/v{}", self.step % KEYS);
        let value = (!self.step.is_multiple_of(5)).then(|| json!(self.step));
        match &value {
            Some(value) => self.definitions.insert(key.clone(), value.clone()),
            None => self.definitions.remove(&key),
        };
        let edit = move |_: &DefinitionMap| ((), vec![(key.clone(), value.clone())]);
        self.world.block_on(self.machine.streams.change(Target::All, EditDefinitions(edit))).unwrap();
    }

    pub(super) fn assert_definitions(&self) {
        assert_eq!(*self.machine.streams.definitions().unwrap(), self.definitions);
    }
}
