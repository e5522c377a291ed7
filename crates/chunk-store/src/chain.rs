//! `ManifestChain`: reads and appends to the manifests of a store. They form a hash chain, in which each manifest has
//! the next sequence number and the digest of its predecessor. A conditional put of the next number is the commit
//! point.
//!
//! An *epoch* starts with a *marker* (also called a mark), which is a manifest without a chunk. The epoch's *object*
//! is a snapshot of the chain at that marker, and the *hint* is a small object with a recent epoch's number. A store
//! without epochs has *checkpoints* instead, which are copies of many consecutive manifests. Both save a new reader
//! from reading every manifest. The *head* is the last sealed chunk.
//!
//! In a store with epochs, old manifests are deleted, so a stalled writer can create a deleted number again. So after
//! it has read or written a manifest, the chain checks for the next epoch's object. If that exists, the manifest may
//! be invalid, and the chain restarts from the newest epoch.

use std::sync::Arc;

use bytes::Bytes;
use host::Clock;

use crate::chain_state::ChainState;
use crate::checkpoint::{CHECKPOINT_SIZE_MIN, CHECKPOINT_SIZES, Checkpoint};
use crate::entry::{Entry, EpochMarker};
use crate::epoch::Epoch;
use crate::error::Error;
use crate::manifest::{
    MANIFEST_BYTES_MAX, MANIFESTS, Manifest, digest_of, manifest_name, sequence_of, split_epoch,
};
use crate::place::Created;
use crate::shared_chunk::SharedChunk;
use crate::store::Store;
use crate::summary::Summary;

/// The number of refreshes from one listing of the manifests to the next. It grows by one for every sixteen
/// manifests, so that listing costs no more than reading them did. In between, the next manifest is requested by
/// name.
const LISTING_INTERVAL: usize = 64;

/// The most checkpoints of the smallest size that one publish writes. A store from an earlier release lacks many.
const CHECKPOINTS_PER_PUBLISH_MAX: usize = 1024;

/// How many manifests are requested at once. A poll seldom finds more than two, and each request costs money.
const FIRST_READ_BATCHES: [usize; 5] = [1, 1, 1, 4, 16];
const READ_BATCH_MAX: usize = 32;

/// From this many chunks on, decoding an epoch takes several megabytes.
const LARGE_EPOCH_CHUNKS: usize = 1000;

/// How often one call restarts because another epoch has started.
const EPOCH_RESTARTS_MAX: usize = 64;

/// The manifests of a store, in order. The chain caches those that it has read, and continues after them.
///
/// The methods block the thread while they wait for the store.
///
/// ```
/// let dir = tempfile::tempdir()?;
/// let url = format!("file://{}", dir.path().display());
/// let mut chain = chunk_store::ManifestChain::open(&url)?;
/// assert!(chain.next_after(0)?.is_empty());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct ManifestChain {
    store: Store,
    pub(crate) state: ChainState,
    /// The epoch whose object the state was loaded from, or 0.
    base_epoch: u64,
    /// The number of refreshes since the last listing. It is `None` until a listing has shown no gap after the last
    /// manifest. So a gap is reported for as long as it exists, and no manifest is written into it.
    refreshes_since_listing: Option<usize>,
    /// How many manifests, from the first one on, are in checkpoints.
    checkpointed: u64,
}

impl ManifestChain {
    /// Returns the chain of the store at a URL. Nothing is read yet.
    ///
    /// # Errors
    /// Those of [`Store::open`].
    pub fn open(url: &str) -> Result<ManifestChain, Error> {
        Ok(ManifestChain::of(&Store::open(url)?))
    }

    /// Returns the chain of a store. Nothing is read yet.
    pub fn of(store: &Store) -> ManifestChain {
        ManifestChain {
            store: store.clone(),
            state: ChainState::default(),
            base_epoch: 0,
            refreshes_since_listing: None,
            checkpointed: 0,
        }
    }

    /// The store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Reads the new manifests, and returns all after this sequence number, in order. Pass 0 to get all. In a store
    /// with epochs, some may have been added and deleted meanwhile: compare what you have with [`ManifestChain::live`].
    ///
    /// # Errors
    /// [`Error::Damaged`] when a manifest is missing or damaged, or does not follow the one before;
    /// [`Error::Store`].
    pub fn next_after(&mut self, sequence: u64) -> Result<Vec<Manifest>, Error> {
        self.refresh()?;
        let first_new_index = self.chunks().partition_point(|chunk| chunk.sequence <= sequence);
        Ok(self.chunks().iter().skip(first_new_index).map(SharedChunk::manifest).cloned().collect())
    }

    /// Reads the new manifests.
    ///
    /// # Errors
    /// Those of [`ManifestChain::next_after`]. Manifests that were read before the error stay in the chain.
    pub fn refresh(&mut self) -> Result<(), Error> {
        match self.read_new() {
            // An operator's `accept-loss` starts an epoch beyond the damage, which may only be reachable through the
            // hint.
            Err(Error::Damaged { .. }) if self.load_hinted_epoch()? => self.read_new(),
            read => read,
        }
    }

    /// Reads the new manifests by name. From time to time it also lists them, to detect a gap.
    fn read_new(&mut self) -> Result<(), Error> {
        // Requesting the next manifest by name costs a tenth of a listing, but only a listing finds gaps.
        if self.state.length == 0 {
            self.read_initial()?;
        } else {
            self.read_to_end()?;
        }
        let listing_interval =
            if self.last().is_some() { LISTING_INTERVAL + self.chunks().len() / 16 } else { 0 };
        self.refreshes_since_listing =
            self.refreshes_since_listing.map(|count| count + 1).filter(|count| *count < listing_interval);
        if self.refreshes_since_listing.is_some() {
            return Ok(());
        }

        let last_known_name =
            if self.last().is_some() { format!("{:020}.json", self.state.length) } else { String::new() };
        let names = self.store.place().list(MANIFESTS, &last_known_name)?;
        // Some stores truncate a listing in a way that the client cannot detect.
        self.read_to_end()?;
        let next_sequence = self.next_sequence();
        if let Some(later_sequence) = names
            .iter()
            .filter_map(|name| sequence_of(name))
            .find(|later_sequence| *later_sequence > next_sequence)
        {
            let what = format!("it is missing, although {} exists", manifest_name(later_sequence));
            return Err(Error::damaged(manifest_name(next_sequence), what));
        }
        self.refreshes_since_listing = Some(1);
        Ok(())
    }

    /// Copies the newer manifests from another chain of the same store, without a request. Returns false if only a
    /// refresh can tell whether the other chain continues this one.
    pub fn catch_up_with(&mut self, other: &ManifestChain) -> bool {
        if self.refreshes_since_listing.is_none() {
            return false;
        }
        if other.state.length <= self.state.length {
            return other.state.length < self.state.length || other.state.digest == self.state.digest;
        }
        // The state does not keep epoch markers, so it cannot prove that a marker follows this chain.
        let continues = other
            .numbered(self.next_sequence())
            .is_some_and(|next_manifest| next_manifest.previous == self.state.digest);
        if continues {
            self.state.clone_from(&other.state);
            self.base_epoch = other.base_epoch;
            self.checkpointed = other.checkpointed;
        }
        continues
    }

    /// Like [`ManifestChain::refresh`], but fails unless the last manifest is [intact](Self::is_intact). Readers do not
    /// need the marker of the newest epoch, but a writer cannot append after a missing one.
    pub fn refresh_whole(&mut self) -> Result<(), Error> {
        self.refresh()?;
        let name = manifest_name(self.state.length);
        if self.is_intact()? { Ok(()) } else { Err(Error::damaged(name, "it is missing or has changed")) }
    }

    /// Returns false if the last manifest that was read is now missing or different, because it was deleted or the
    /// store was restored. This may read new manifests.
    ///
    /// # Errors
    /// Those of [`ManifestChain::refresh`].
    pub fn is_intact(&mut self) -> Result<bool, Error> {
        let Some(digest) = &self.state.digest else { return Ok(true) };
        let stored = self.store.place().get(&manifest_name(self.state.length), MANIFEST_BYTES_MAX)?;
        if stored.is_some_and(|bytes| digest_of(&bytes) == *digest) {
            return Ok(true);
        }
        let has_newer_epoch = self.epoch() > 0 && self.load_newer_epoch()?;
        if has_newer_epoch {
            self.read_to_end()?;
        }
        Ok(has_newer_epoch)
    }

    /// Prepares a manifest to be the next one: sets its sequence number, the previous digest, and the epoch in its
    /// directory name. Write its files after this call, and again if the directory has changed.
    pub fn link(&self, manifest: &mut Manifest) {
        manifest.sequence = self.next_sequence();
        manifest.previous.clone_from(&self.state.digest);
        if self.epoch() > 0
            && let Some((without_epoch, _)) = split_epoch(&manifest.path)
        {
            manifest.path = format!("{without_epoch}-e{}", self.epoch());
        }
    }

    /// Writes a manifest, unless its sequence number is taken: the commit point of sealing. Returns true if
    /// the store has this manifest now, and false if it has another one with this number. The chain contains
    /// whichever is stored.
    ///
    /// A published manifest cannot be withdrawn, and an invalid one makes the store unreadable. So it is validated
    /// before it is written, by the same rules that every reader applies:
    ///
    /// 1. It is internally consistent, and decodes to itself.
    /// 2. It has the next sequence number, the digest of the last manifest, and the same dataset and version.
    /// 3. A sealed chunk begins with the record after the last sealed one, and with a later block.
    /// 4. A compaction replaces consecutive live chunks, and has exactly their records and blocks.
    /// 5. The previous manifest is still in the store, and the last listing has shown no later one. No reader gets past
    ///    a gap, and a manifest that took the number of a lost one would cut off all that follow.
    /// 6. Its directory belongs to the current epoch. A directory of an earlier epoch may be deleted at any time.
    ///
    /// The write succeeds only if no manifest was added since, so the rules still hold when it does.
    ///
    /// # Errors
    /// [`Error::Damaged`] when the manifest breaks a rule, and nothing was written; those of
    /// [`ManifestChain::next_after`].
    ///
    /// # Panics
    /// If the manifest decodes to another one, which is a bug in its encoding.
    pub fn publish(&mut self, manifest: &Manifest) -> Result<bool, Error> {
        self.publish_entry(&Entry::Chunk(Box::new(manifest.clone()), None))
    }

    /// Like [`ManifestChain::publish`], and also stores the summary if the store has epochs.
    pub fn publish_with(&mut self, manifest: &Manifest, summary: Option<&Summary>) -> Result<bool, Error> {
        self.publish_entry(&Entry::Chunk(
            Box::new(manifest.clone()),
            summary.filter(|_| self.epoch() > 0).cloned(),
        ))
    }

    /// Starts the next epoch, and drops the live chunks with these ids from the dataset. Returns false if another
    /// manifest took the sequence number first. Releases without epochs reject the store from its first epoch on.
    ///
    /// # Errors
    /// Those of [`ManifestChain::publish`].
    pub fn begin_epoch(&mut self, drops: Vec<String>, clock: &Clock) -> Result<bool, Error> {
        self.publish_marker(EpochMarker { drops, ..self.next_marker() }, clock)
    }

    /// Like [`ManifestChain::begin_epoch`], but reverts these chunks: the chunks that each has replaced become live
    /// again.
    /// The ids are processed in order, so one may name a chunk that was just restored. All must be of the current
    /// epoch.
    pub fn take_back(&mut self, ids: Vec<String>, clock: &Clock) -> Result<bool, Error> {
        self.publish_marker(EpochMarker { drops: ids, is_revert: true, ..self.next_marker() }, clock)
    }

    fn next_marker(&self) -> EpochMarker {
        let dataset = self.last().map_or_default(|last| last.dataset.clone());
        let sequence = self.next_sequence();
        let previous = self.state.digest.clone();
        EpochMarker {
            dataset,
            epoch: self.epoch() + 1,
            drops: Vec::new(),
            is_revert: false,
            previous,
            sequence,
        }
    }

    /// Publishes a marker, and returns false if another manifest took its number. The current epoch's object is
    /// written before the marker, and the new epoch's object after it.
    fn publish_marker(&mut self, marker: EpochMarker, clock: &Clock) -> Result<bool, Error> {
        self.finish_epoch(clock)?;
        let is_ours = self.publish_entry(&Entry::Marker(marker))?;
        self.finish_epoch(clock).map(|()| is_ours)
    }

    /// Writes the object of the current epoch unless it is known to exist, because the process that published the
    /// marker may have crashed before writing it. This may read new manifests.
    ///
    /// # Errors
    /// Those of [`ManifestChain::refresh`].
    pub fn finish_epoch(&mut self, clock: &Clock) -> Result<(), Error> {
        if self.epoch() <= self.base_epoch {
            return Ok(());
        }
        let Some(snapshot) = self.state.epoch_start() else { return Ok(()) };
        let number = snapshot.number;
        snapshot.write(&self.store, clock)?;
        self.read_to_end()?;
        let what =
            format!("create epoch {number}: the write conflicted with another writer, which wrote nothing");
        if self.base_epoch < number { Err(Error::Store { what, is_transient: true }) } else { Ok(()) }
    }

    /// Validates and writes a manifest or a marker. Returns true if the store now has this entry under its number.
    fn publish_entry(&mut self, entry: &Entry) -> Result<bool, Error> {
        let sequence = entry.sequence();
        let bytes = entry.encode();
        let name = manifest_name(sequence);
        let digest = digest_of(&bytes);
        assert_eq!(Entry::decode(&name, &bytes)?, *entry, "a manifest decodes to itself");

        if sequence > self.next_sequence() || self.refreshes_since_listing.is_none() {
            self.refresh()?;
        }
        if sequence >= self.next_sequence() {
            self.state
                .validate(entry)
                .map_err(|violation| Error::damaged(&name, format!("not written: {violation}")))?;
            if !self.is_intact()? {
                let what = "it existed earlier, but is now missing or has changed";
                return Err(Error::damaged(manifest_name(sequence - 1), what));
            }
        }

        let is_number_free = sequence == self.next_sequence();
        if is_number_free {
            self.put_next_manifest(&name, bytes)?;
        }

        let is_ours = match entry {
            Entry::Chunk(manifest, _) => self.numbered(sequence) == Some(manifest),
            Entry::Marker(_) => self.state.start.as_ref().is_some_and(|start| start.digest == digest),
        };
        if is_number_free && is_ours && self.epoch() == 0 {
            self.write_checkpoints();
        }
        Ok(is_ours)
    }

    /// Tries to write the next manifest, and reads whichever is stored.
    fn put_next_manifest(&mut self, name: &str, bytes: Vec<u8>) -> Result<(), Error> {
        let length_before_put = self.state.length;
        let put_result = self.store.place().put_new(name, bytes.into());
        // The response may have been lost, or another writer may have won, so only the stored manifest shows the
        // outcome.
        match put_result {
            _ if self.epoch() == 0 => self.read_next().map(drop),
            Ok(Created::Now) => self.read_back(name),
            _ => self.read_to_end(),
        }?;
        match put_result {
            _ if self.state.length > length_before_put => Ok(()),
            Err(error) => Err(error),
            Ok(Created::Now) => Err(Error::damaged(name, "it is missing after a successful write")),
            // A store may reject both of two concurrent writers.
            Ok(Created::Before) => {
                let what =
                    format!("create {name}: the write conflicted with another writer, which wrote nothing");
                Err(Error::Store { what, is_transient: true })
            }
        }
    }

    /// Reads the manifest that was just written. Like any other, it is only valid if no later epoch has started.
    fn read_back(&mut self, name: &str) -> Result<(), Error> {
        match self.store.place().get(name, MANIFEST_BYTES_MAX)? {
            Some(bytes) if !self.load_newer_epoch()? => self.apply(&bytes),
            _ => self.read_to_end(),
        }
    }

    /// The first read: starts from the newest epoch, or else from the checkpoints, and reads the manifests after that.
    fn read_initial(&mut self) -> Result<(), Error> {
        if self.load_hinted_epoch()? {
            return self.read_to_end();
        }
        self.read_checkpoints()?;
        let length_from_checkpoints = self.state.length;
        match self.read_to_end() {
            // A corrupt copy in a checkpoint can still be a valid manifest. Then the error only shows at the next one.
            Err(Error::Damaged { .. })
                if self.state.length == length_from_checkpoints && !self.is_intact()? =>
            {
                self.drop_last_checkpointed()?;
                self.read_to_end()
            }
            read => read,
        }
    }

    /// Drops the last manifest of a chain that has read only checkpoints. A writer will then rewrite that checkpoint.
    fn drop_last_checkpointed(&mut self) -> Result<(), Error> {
        let mut copies = std::mem::take(&mut self.state).manifests;
        copies.pop();
        self.checkpointed =
            self.checkpointed.min(copies.len() as u64 / CHECKPOINT_SIZE_MIN * CHECKPOINT_SIZE_MIN);
        copies.into_iter().try_for_each(|copy| self.apply(&copy.encode()))
    }

    /// Restarts from the newest epoch, if that is later than `base_epoch`. Returns whether it did.
    fn load_newer_epoch(&mut self) -> Result<bool, Error> {
        // A backup may lack the objects of some epochs whose markers it has, if they were written after it had copied
        // `epochs/`. So the object of the last marker's epoch is tried too.
        Ok(self.load_epoch_after(self.base_epoch)?
            || (self.epoch() > self.base_epoch + 1 && self.load_epoch_after(self.epoch() - 1)?))
    }

    /// Restarts from the newest epoch, if the hint names a later one than `base_epoch`. Returns whether it did.
    fn load_hinted_epoch(&mut self) -> Result<bool, Error> {
        match Epoch::hint(&self.store)? {
            Some(hinted_epoch) if hinted_epoch > self.base_epoch => self.load_epoch_after(hinted_epoch - 1),
            _ => Ok(false),
        }
    }

    /// Restarts from the newest epoch, if that is later than `known_epoch`. Returns whether it did.
    fn load_epoch_after(&mut self, known_epoch: u64) -> Result<bool, Error> {
        let Some(epoch) = Epoch::newest(&self.store, known_epoch)? else { return Ok(false) };
        self.base_epoch = epoch.number;
        self.state = ChainState::at(epoch);
        self.release_epoch_memory();
        Ok(true)
    }

    /// Returns the memory to the system that decoding one of its epochs has left free, if that is much.
    pub fn release_epoch_memory(&self) {
        if self.chunks().len() >= LARGE_EPOCH_CHUNKS {
            host::release_free_memory();
        }
    }

    /// Reads manifests until the next one does not exist.
    fn read_to_end(&mut self) -> Result<(), Error> {
        // The first marker and the manifests before it are never deleted, so they are valid without a check for later
        // epochs.
        let mut next_entries = self.next_entries();
        while self.epoch() == 0 {
            let Some(bytes) = next_entries.next() else { return Ok(()) };
            self.apply(&bytes?)?;
        }

        for _ in 0..EPOCH_RESTARTS_MAX {
            let unconfirmed_entries: Vec<Bytes> = self.next_entries().collect::<Result<_, _>>()?;
            if !self.load_newer_epoch()? {
                return unconfirmed_entries.iter().try_for_each(|bytes| self.apply(bytes));
            }
        }
        let what = "reading the manifests: new epochs kept starting during the read".to_owned();
        Err(Error::Store { what, is_transient: true })
    }

    /// Returns the objects after the last known one, until one does not exist. They are requested when they are needed.
    fn next_entries(&self) -> impl Iterator<Item = Result<Bytes, Error>> + use<> {
        let store = self.store.clone();
        let mut names = (self.next_sequence()..).map(manifest_name);
        let batches = FIRST_READ_BATCHES.into_iter().chain(std::iter::repeat(READ_BATCH_MAX));
        let read = move |count| {
            store.place().get_many(&names.by_ref().take(count).collect::<Vec<_>>(), MANIFEST_BYTES_MAX)
        };
        batches.flat_map(read).map_while(Result::transpose)
    }

    /// Reads the manifests that are in checkpoints. Each is validated as if it were read from its own object.
    fn read_checkpoints(&mut self) -> Result<(), Error> {
        loop {
            let mut largest_checkpoint = None;
            for size in CHECKPOINT_SIZES.into_iter().filter(|size| self.checkpointed.is_multiple_of(*size)) {
                match (Checkpoint { size, last_sequence: self.checkpointed + size }).read(&self.store)? {
                    Some(bytes) => largest_checkpoint = Some(bytes),
                    None => break,
                }
            }
            let Some(largest_checkpoint) = largest_checkpoint else { return Ok(()) };

            for line in largest_checkpoint.split_inclusive(|byte| *byte == b'\n') {
                if self.apply(line).is_err() {
                    // If the original manifest is invalid too, reading its own object reports the error.
                    return Ok(());
                }
            }

            let read_count = self.state.length;
            if read_count == self.checkpointed || !read_count.is_multiple_of(CHECKPOINT_SIZE_MIN) {
                return Ok(());
            }
            self.checkpointed = read_count;
        }
    }

    /// Writes the checkpoints that are due. They are only an optimization, so a failed one is left to a later publish.
    /// No checkpoints are written after the first epoch marker.
    fn write_checkpoints(&mut self) {
        let chain_length = self.state.length;
        for last_sequence in (self.checkpointed + CHECKPOINT_SIZE_MIN..=chain_length)
            .step_by(to_usize(CHECKPOINT_SIZE_MIN))
            .take(CHECKPOINTS_PER_PUBLISH_MAX)
        {
            // The largest is written first, so that a small checkpoint implies the larger ones that end with it.
            for size in CHECKPOINT_SIZES.into_iter().rev().filter(|size| last_sequence.is_multiple_of(*size))
            {
                let manifests = self
                    .chunks()
                    .get(to_usize(last_sequence - size)..to_usize(last_sequence))
                    .unwrap_or_default();
                let bytes = manifests.iter().flat_map(|chunk| chunk.encode()).collect();
                if (Checkpoint { size, last_sequence }).write(&self.store, bytes).is_err() {
                    return;
                }
            }
            self.checkpointed = last_sequence;
        }
    }

    /// Reads the next manifest from its own object, and returns whether it exists.
    fn read_next(&mut self) -> Result<bool, Error> {
        let name = manifest_name(self.next_sequence());
        let Some(bytes) = self.store.place().get(&name, MANIFEST_BYTES_MAX)? else { return Ok(false) };
        self.apply(&bytes)?;
        Ok(true)
    }

    /// Validates the next manifest, and appends it to the chain.
    fn apply(&mut self, bytes: &[u8]) -> Result<(), Error> {
        let name = manifest_name(self.next_sequence());
        self.state
            .apply(Entry::decode(&name, bytes)?, digest_of(bytes))
            .map_err(|violation| Error::damaged(name, violation))
    }

    /// Returns all manifests that were read, in order. In a store with epochs their numbers have gaps, because the
    /// chain forgets the chunks that were dead when an epoch started.
    pub fn manifests(&self) -> &[Manifest] {
        self.state.copies()
    }

    /// Like [`ManifestChain::manifests`], which has to copy them at its first call.
    pub fn chunks(&self) -> &[SharedChunk] {
        &self.state.manifests
    }

    /// Returns the last manifest that was read.
    pub fn last(&self) -> Option<&Manifest> {
        self.state.manifests.last().map(SharedChunk::manifest)
    }

    /// Returns the last sealed chunk. Everything up to its last record is sealed.
    pub fn head(&self) -> Option<&Manifest> {
        self.state.head()
    }

    /// Returns the number of sealed chunks, excluding compactions. The count restarts when the chain loads an epoch.
    pub fn sealed_len(&self) -> usize {
        self.state.sealed.len()
    }

    /// Returns a sealed chunk by its index, counted from 0 and excluding compactions.
    pub fn sealed(&self, index: usize) -> Option<&Manifest> {
        self.state.manifest_at(*self.state.sealed.get(index)?)
    }

    /// Returns the sequence number of the next manifest.
    pub fn next_sequence(&self) -> u64 {
        self.state.length.saturating_add(1)
    }

    /// Returns the chunks that make up the dataset now, in the order of their blocks: those that no other
    /// chunk replaces, and that no epoch has dropped.
    pub fn live(&self) -> Vec<&Manifest> {
        self.live_chunks().map(SharedChunk::manifest).collect()
    }

    /// Like [`ManifestChain::live`], with their statistics.
    pub fn live_chunks(&self) -> impl Iterator<Item = &SharedChunk> {
        self.state.live.iter().filter_map(|index| self.chunks().get(*index))
    }

    /// Returns the last of the [live](Self::live) chunks.
    pub fn last_live(&self) -> Option<&Manifest> {
        self.state.manifest_at(*self.state.live.last()?)
    }

    /// Returns the first of the [live](Self::live) chunks that ends at or after both this record and this
    /// block.
    pub fn live_from(&self, transid: u64, block: u64) -> Option<&Manifest> {
        let is_before = |index: &usize| {
            let chunk = self.state.manifests.get(*index);
            chunk.is_some_and(|chunk| chunk.last_transid < transid || chunk.last_block < block)
        };
        self.state.manifest_at(*self.state.live.get(self.state.live.partition_point(is_before))?)
    }

    /// Returns true if this chunk is one of the [live](Self::live) ones.
    pub fn is_live(&self, chunk: &Manifest) -> bool {
        self.live_from(chunk.first_transid, 0).is_some_and(|live| live.chunk == chunk.chunk)
    }

    /// Returns the chunk whose manifest has this number, if it is among [those that were read](Self::manifests).
    pub fn numbered(&self, sequence: u64) -> Option<&Manifest> {
        self.state.numbered(sequence).map(SharedChunk::manifest)
    }

    /// Returns the row statistics of a chunk, if its manifest has them. They then stay unpacked in memory, which
    /// [`ManifestChain::shared`] avoids.
    pub fn summary(&self, chunk: &Manifest) -> Option<&Arc<Summary>> {
        self.shared(chunk)?.summary()
    }

    /// Returns a chunk with its row statistics, if it is among [those that were read](Self::chunks).
    pub fn shared(&self, chunk: &Manifest) -> Option<&SharedChunk> {
        let numbered = self.state.numbered(chunk.sequence).filter(|known| known.path == chunk.path);
        numbered.or_else(|| self.chunks().iter().rfind(|known| known.path == chunk.path))
    }

    /// Returns when a chunk's first and last record were appended, in Unix milliseconds, if its manifest says so.
    pub fn appended_ms(&self, chunk: &Manifest) -> Option<[u64; 2]> {
        self.shared(chunk)?.appended_ms()
    }

    /// Returns the number of the current epoch, or 0 in a store without epochs.
    pub fn epoch(&self) -> u64 {
        self.state.epoch()
    }

    /// Returns the sequence number of the current epoch's marker, or 0.
    pub fn mark(&self) -> u64 {
        self.state.start.as_ref().map_or(0, |start| start.mark)
    }
}

/// Converts a count of manifests. They are in memory, so it fits.
fn to_usize(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;
