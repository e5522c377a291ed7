//! `Batches`: passes records from the thread that reads them to the task that sends them.
//!
//! The sender takes whatever has come while its last request was under way. So a single record leaves at once,
//! and a fast input fills whole batches, without a timer.

use std::sync::{Arc, Condvar, Mutex, PoisonError};

use host::locked;

use crate::process::exit::Outcome;

/// A batch takes no further record beyond this size. A single record may be larger.
const BYTES_MAX: usize = 2 << 20;

/// The length before each record.
pub(super) const LENGTH_BYTES: usize = size_of::<u32>();

#[derive(Clone, Debug, Default)]
pub(super) struct Batches(Arc<(Mutex<State>, Condvar)>);

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// The records, each after its length.
    pub(super) frames: Vec<u8>,
    pub(super) records: u64,
    /// How much of the input was read for this batch and all before it.
    pub(super) input_bytes: u64,
}

#[derive(Debug, Default)]
struct State {
    batch: Batch,
    /// How the reading has ended.
    end: Option<Outcome<()>>,
}

impl Batches {
    /// Adds a record, and waits for room if necessary.
    pub(super) fn push(&self, record: &[u8], input_bytes: u64) {
        let (state, changed) = &*self.0;
        let is_full = |state: &mut State| {
            state.batch.records > 0 && state.batch.frames.len() + record.len() > BYTES_MAX
        };
        let mut state = changed.wait_while(locked(state), is_full).unwrap_or_else(PoisonError::into_inner);
        let length = u32::try_from(record.len()).expect("the reader limits the length of a record");
        state.batch.frames.extend(length.to_le_bytes());
        state.batch.frames.extend_from_slice(record);
        state.batch.records += 1;
        state.batch.input_bytes = input_bytes;
        let is_first = state.batch.records == 1;
        drop(state);
        if is_first {
            changed.notify_all();
        }
    }

    pub(super) fn end(&self, end: Outcome<()>) {
        let (state, changed) = &*self.0;
        locked(state).end = Some(end);
        changed.notify_all();
    }

    /// Waits for records. A failure of the reader comes after all records before it.
    pub(super) fn take(&self) -> Outcome<Option<Batch>> {
        let (state, changed) = &*self.0;
        let is_idle = |state: &mut State| state.batch.records == 0 && state.end.is_none();
        let mut state = changed.wait_while(locked(state), is_idle).unwrap_or_else(PoisonError::into_inner);
        if let Some(end) = state.end.clone().filter(|_| state.batch.records == 0) {
            return end.map(|()| None);
        }
        let batch = std::mem::take(&mut state.batch);
        drop(state);
        changed.notify_all();
        Ok(Some(batch))
    }
}
