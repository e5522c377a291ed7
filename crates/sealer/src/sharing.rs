//! `SharedChain`: an in-memory copy of the manifest chain, through which the sealer, the compactor and the live tables
//! of one process see each other's writes without polling the store.
//!
//! Correctness never depends on this copy. A writer with an outdated chain loses the conditional put of its manifest,
//! and live tables have the same rows with any chain that the log continues. Sharing only delays the moment at which
//! the process notices another writer.
//!
//! The sealer, the compactor and the live tables are the *users* of the copy. Each keeps a chain of its own. Its
//! *work* is one operation that may read or write manifests, such as a sealer's step.

use std::sync::{Arc, Mutex};

use chunk_store::{ManifestChain, Origin};
use host::locked;

use crate::files::stored_shape::StoredShape;

/// The newest state of a store that this process has written or read. Use it if no other process normally writes the
/// store, and call [`LiveTables::refresh`](crate::LiveTables::refresh) now and then to notice one that does.
///
/// Clones share their state. Give them only to users of the same store.
#[derive(Clone, Debug, Default)]
pub struct SharedChain(Arc<Mutex<State>>);

#[derive(Clone, Debug, Default)]
struct State {
    /// How often the shared state was invalidated.
    invalidations: u64,
    /// The longest chain that was shared since the last invalidation.
    chain: Option<Arc<ManifestChain>>,
    last_chunk: Option<Arc<SealedChunk>>,
}

/// What readers need of a chunk that this process has sealed: its inferred schema, and its timeline note (`origin`),
/// which identifies the log that it came from.
#[derive(Debug)]
pub(crate) struct SealedChunk {
    pub(crate) id: String,
    pub(crate) origin: Origin,
    pub(crate) stored_shape: Option<StoredShape>,
}

impl SharedChain {
    /// Forgets the shared state, so that each user reads the store at its next step. Call it after changing the store
    /// in any other way.
    pub fn invalidate(&self) {
        let mut state = locked(&self.0);
        *state = State { invalidations: state.invalidations + 1, ..State::default() };
    }
}

/// One user's link to a [`SharedChain`]. The default is not linked, so its user always has to read the store.
///
/// The user calls [`Sharing::begin`] and [`Sharing::finish`] around all work that may read or write manifests.
#[derive(Debug, Default)]
pub(crate) struct Sharing {
    shared: Option<SharedChain>,
    /// The number of invalidations when the user's last work began.
    invalidations: u64,
    /// Whether the user's last work succeeded.
    has_succeeded: bool,
    /// The chain's next sequence number when the last work began, or when the chain was last shared.
    sequence: u64,
}

impl Sharing {
    pub(crate) fn new(shared: &SharedChain) -> Sharing {
        Sharing { shared: Some(shared.clone()), ..Sharing::default() }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.shared.is_some()
    }

    fn state(&self) -> Option<State> {
        Some(locked(&self.shared.as_ref()?.0).clone())
    }

    /// Returns whether the user can rely on the shared chain: its last work has succeeded, and no invalidation has
    /// happened since that work began.
    pub(crate) fn is_current(&self) -> bool {
        self.has_succeeded && self.state().is_some_and(|state| state.invalidations == self.invalidations)
    }

    /// Adds the shared manifests to the user's chain. Returns false if the user has to read the store.
    pub(crate) fn catch_up(&self, chain: &mut ManifestChain) -> bool {
        let shared_chain = self.state().and_then(|state| state.chain);
        shared_chain.is_none_or(|shared_chain| chain.catch_up_with(&shared_chain)) && self.is_current()
    }

    /// Like [`Sharing::catch_up`], at the start of some work. If this returns false, the work must refresh the chain.
    pub(crate) fn begin(&mut self, chain: &mut ManifestChain) -> bool {
        // Read the count first, so that an invalidation during this call is noticed by the next one.
        let invalidations = self.state().map_or(0, |state| state.invalidations);
        let is_current = self.catch_up(chain);
        self.invalidations = invalidations;
        self.has_succeeded = false;
        self.sequence = chain.next_sequence();
        is_current
    }

    /// Shares the manifests that the work has added. A failure invalidates the shared chain instead, because a failed
    /// write may still have been applied.
    pub(crate) fn finish(&mut self, chain: &ManifestChain, has_succeeded: bool) {
        self.has_succeeded = has_succeeded;
        if has_succeeded {
            self.share(chain, None);
        } else {
            self.invalidate();
        }
    }

    /// Shares the chain and the newly sealed chunk, if the chain has grown during this work. A chain that has not
    /// grown may predate a restore of the store.
    pub(crate) fn share(&mut self, chain: &ManifestChain, sealed_chunk: Option<SealedChunk>) {
        let sequence = chain.next_sequence();
        let Some(shared) = &self.shared else { return };
        if sequence <= self.sequence {
            return;
        }
        self.sequence = sequence;
        let chain = Arc::new(chain.clone());

        let mut state = locked(&shared.0);
        if state.invalidations != self.invalidations {
            // Other users may have read the store since the invalidation, but before these manifests were written.
            // Invalidate again, so that they read it once more.
            drop(state);
            shared.invalidate();
            return;
        }
        if state.chain.as_ref().is_none_or(|shared_chain| shared_chain.next_sequence() < sequence) {
            state.chain = Some(chain);
        }
        if let Some(sealed_chunk) = sealed_chunk {
            state.last_chunk = Some(Arc::new(sealed_chunk));
        }
    }

    /// Returns the last chunk that this process has sealed. It need not be the last one of the store.
    pub(crate) fn last_chunk(&self) -> Option<Arc<SealedChunk>> {
        self.state()?.last_chunk
    }

    pub(crate) fn invalidate(&self) {
        if let Some(shared) = &self.shared {
            shared.invalidate();
        }
    }
}
