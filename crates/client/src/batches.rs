//! The bounded queue that passes records from the thread that reads the input to the task that sends them.
//!
//! The sender takes everything that arrived while its last request was in flight. So a single record is sent
//! immediately and a fast input fills whole batches, without a linger timer.

use std::sync::{Arc, Condvar, Mutex, PoisonError};

use api::reports::sources::HEADER_KEYS_MAX;
use cli::process::exit::CommandResult;
use host::locked;
use streams::SourcePart;

/// The size limit of a batch. A single larger record is sent as a batch of its own.
const BATCH_BYTES_MAX: usize = 2 << 20;

/// The size of each record's length prefix.
pub(crate) const LENGTH_PREFIX_BYTES: usize = size_of::<u32>();

#[derive(Clone, Debug, Default)]
pub(crate) struct BatchQueue(Arc<(Mutex<QueueState>, Condvar)>);

#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// Length-prefixed records.
    pub(crate) frames: Vec<u8>,
    pub(crate) records: u64,
    /// The input bytes read so far, including this batch, for the progress bar.
    pub(crate) input_bytes: u64,
    /// The index of the input that the first record is from.
    pub(crate) first_input: usize,
    /// Which records of which files these are. Empty if no progress is stored for them.
    pub(crate) parts: Vec<SourcePart>,
}

/// Where a record comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// The index of its input.
    pub(crate) input: usize,
    /// The input bytes read so far.
    pub(crate) input_bytes: u64,
    /// Its place in its file, if progress is stored.
    pub(crate) part: Option<SourcePart>,
}

impl Batch {
    /// Returns whether a record may join those of this batch. Either all of them have a part, or none.
    fn has_room(&self, record: &[u8], part: Option<&SourcePart>) -> bool {
        let has_room_for_part = match (self.parts.last(), part) {
            (Some(last), Some(part)) => last.key == part.key || self.parts.len() < HEADER_KEYS_MAX,
            (last, part) => last.is_none() && part.is_none(),
        };
        self.records == 0 || (has_room_for_part && self.frames.len() + record.len() <= BATCH_BYTES_MAX)
    }

    fn add(&mut self, record: &[u8], origin: &Origin) {
        let length = u32::try_from(record.len()).expect("the reader limits the length of a record");
        self.frames.extend(length.to_le_bytes());
        self.frames.extend_from_slice(record);
        if self.records == 0 {
            self.first_input = origin.input;
        }
        self.records += 1;
        self.input_bytes = origin.input_bytes;
        match (self.parts.last_mut(), origin.part) {
            (Some(last), Some(part)) if last.key == part.key => last.count += 1,
            (_, part) => self.parts.extend(part),
        }
    }
}

#[derive(Debug, Default)]
struct QueueState {
    batch: Batch,
    /// The result of the thread that reads the input, once it has finished.
    result: Option<CommandResult<()>>,
    is_abandoned: bool,
}

impl BatchQueue {
    /// Adds a record. Blocks while the current batch is full.
    pub(crate) fn push(&self, record: &[u8], origin: &Origin) {
        let (state, changed) = &*self.0;
        let is_full = |state: &mut QueueState| {
            !state.is_abandoned && !state.batch.has_room(record, origin.part.as_ref())
        };
        let mut state = changed.wait_while(locked(state), is_full).unwrap_or_else(PoisonError::into_inner);
        if state.is_abandoned {
            return;
        }
        state.batch.add(record, origin);
        let is_first = state.batch.records == 1;
        drop(state);
        if is_first {
            changed.notify_all();
        }
    }

    /// Discards all further records, so that the thread that reads the input ends.
    pub(crate) fn abandon(&self) {
        let (state, changed) = &*self.0;
        locked(state).is_abandoned = true;
        changed.notify_all();
    }

    pub(crate) fn close(&self, end: CommandResult<()>) {
        let (state, changed) = &*self.0;
        locked(state).result = Some(end);
        changed.notify_all();
    }

    /// Blocks until there are records, or returns `None` at the end of the input. A read error is returned only after
    /// all records that precede it.
    pub(crate) fn take(&self) -> CommandResult<Option<Batch>> {
        let (state, changed) = &*self.0;
        let is_idle = |state: &mut QueueState| state.batch.records == 0 && state.result.is_none();
        let mut state = changed.wait_while(locked(state), is_idle).unwrap_or_else(PoisonError::into_inner);
        if state.batch.records == 0
            && let Some(result) = state.result.clone()
        {
            result?;
            return Ok(None);
        }
        let batch = std::mem::take(&mut state.batch);
        drop(state);
        changed.notify_all();
        Ok(Some(batch))
    }
}
