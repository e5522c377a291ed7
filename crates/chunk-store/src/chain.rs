//! `ManifestChain`: the manifests of a store in order. Each is checked against the one before.

use std::collections::BTreeSet;

use crate::checkpoint::{RUN, Run, SIZES};
use crate::error::Error;
use crate::manifest::{MANIFEST_BYTES_MAX, MANIFESTS, Manifest, digest_of, manifest_name, sequence_of};
use crate::place::Created;
use crate::store::Store;

/// The names of the manifests are listed only after this many refreshes, plus one for each sixteen manifests,
/// so that listing costs no more than reading them did. Between two listings the next manifest is requested
/// by its name.
const LISTED_EVERY: usize = 64;

/// How many checkpoints are written with one manifest at most. A store that an earlier version sealed lacks
/// many.
const RUNS_AT_ONCE: usize = 1024;

/// The manifests of a store, in order. It keeps those that it has read, and continues after them.
///
/// The methods wait for the store, and block the thread.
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
    manifests: Vec<Manifest>,
    /// The digest of the last manifest.
    digest: Option<String>,
    /// The indices in `manifests` of the sealed chunks. The others are compactions.
    sealed: Vec<usize>,
    /// The indices of the chunks that no other one replaces, in the order of their blocks and records. Each
    /// begins with the record after the previous chunk.
    live: Vec<usize>,
    /// How many refreshes there were since the names were last listed.
    refreshes: usize,
    /// How many manifests, from the first one on, are in checkpoints.
    covered: u64,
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
            manifests: Vec::new(),
            digest: None,
            sealed: Vec::new(),
            live: Vec::new(),
            refreshes: 0,
            covered: 0,
        }
    }

    /// The store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Reads the new manifests, and returns all that follow this sequence number, in order; 0 for all.
    ///
    /// # Errors
    /// [`Error::Damaged`] when a manifest is missing or damaged, or does not follow the one before;
    /// [`Error::Store`].
    pub fn next_after(&mut self, sequence: u64) -> Result<Vec<Manifest>, Error> {
        self.refresh()?;
        let known = usize::try_from(sequence).unwrap_or(usize::MAX);
        Ok(self.manifests.get(known..).unwrap_or_default().to_vec())
    }

    /// Reads the new manifests.
    ///
    /// # Errors
    /// Those of [`ManifestChain::next_after`]. Manifests that were read before the error stay in the chain.
    pub fn refresh(&mut self) -> Result<(), Error> {
        if self.manifests.is_empty() {
            self.read_checkpoints()?;
        }
        // The next manifest's name is known, and requesting it costs a tenth of a listing. Only a listing
        // finds gaps.
        while self.read_next()?.is_some() {}
        self.refreshes += 1;
        let is_known = self.refreshes > 1 && self.last().is_some();
        if is_known && self.refreshes < LISTED_EVERY + self.manifests.len() / 16 {
            return Ok(());
        }
        self.refreshes = 1;
        let after = self.last().map_or_else(String::new, |last| format!("{:020}.json", last.sequence));
        for name in self.store.place().list(MANIFESTS, &after)? {
            let Some(sequence) = sequence_of(&name) else { continue };
            let next = self.next_sequence();
            if sequence != next {
                let what = format!("it is missing, and {} is there", manifest_name(sequence));
                return Err(Error::damaged(manifest_name(next), what));
            }
            self.read_next()?;
        }
        // Some stores cut a listing short in a way that the client does not notice.
        while self.read_next()?.is_some() {}
        Ok(())
    }

    /// Writes a manifest, unless its sequence number is taken: the commit point of sealing. Returns true if
    /// the store has this manifest now, and false if it has another one with this number. The chain contains
    /// whichever is stored.
    ///
    /// A published manifest stays for ever, and one that breaks a rule makes the store unreadable. So it is
    /// checked before it is written, by the rules with which every reader checks it:
    ///
    /// 1. It is consistent in itself, and decodes to itself.
    /// 2. It has the next sequence number, the digest of the last manifest, and the same dataset and version.
    /// 3. A sealed chunk begins with the record after the last sealed one, and with a later block.
    /// 4. A compaction replaces live chunks that follow each other, and has exactly their records and blocks.
    /// 5. The manifest before it is still in the store. No reader would get past a hole.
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
        let name = manifest_name(manifest.sequence);
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(&name, &bytes)?, *manifest, "a manifest decodes to itself");
        if manifest.sequence > self.next_sequence() {
            self.refresh()?;
        }
        if let Some(stored) = self.manifests.get(cast(manifest.sequence - 1)) {
            return Ok(stored == manifest);
        }
        self.replaced(manifest).map_err(|flaw| Error::damaged(&name, format!("not written: {flaw}")))?;
        if let Some(last) = self.last()
            && self.store.manifest(last.sequence)?.as_ref() != Some(last)
        {
            let what = "it was there before, and is missing or different now";
            return Err(Error::damaged(manifest_name(last.sequence), what));
        }
        let put = self.store.place().put_new(&name, bytes.into());
        // A response may have been lost, or another writer was first: the stored manifest decides.
        match (self.read_next()?, put) {
            (Some(stored), _) => {
                let is_ours = stored == manifest;
                if is_ours {
                    self.write_checkpoints();
                }
                Ok(is_ours)
            }
            (None, Err(error)) => Err(error),
            (None, Ok(Created::Now)) => Err(Error::damaged(name, "it was written, and is not there")),
            // A store may tell each of two simultaneous writers that the other one was first.
            (None, Ok(Created::Before)) => {
                let what = format!("create {name}: another writer was in the way, and has written nothing");
                Err(Error::Store { what, is_transient: true })
            }
        }
    }

    /// Reads the manifests that are in checkpoints. Each is checked like one that is read by itself.
    fn read_checkpoints(&mut self) -> Result<(), Error> {
        loop {
            let mut found = None;
            for size in SIZES.into_iter().filter(|size| self.covered.is_multiple_of(*size)) {
                match (Run { size, end: self.covered + size }).read(&self.store)? {
                    Some(bytes) => found = Some(bytes),
                    None => break,
                }
            }
            let Some(found) = found else { return Ok(()) };
            for line in found.split_inclusive(|byte| *byte == b'\n') {
                let name = manifest_name(self.next_sequence());
                if self.take(&name, line).is_err() {
                    // If the manifest itself is wrong, reading it by itself reports the error.
                    return Ok(());
                }
            }
            let read = self.manifests.len() as u64;
            if read == self.covered || !read.is_multiple_of(RUN) {
                return Ok(());
            }
            self.covered = read;
        }
    }

    /// Writes the checkpoints that are due. They only save time, so a failed one is left for a later
    /// manifest.
    fn write_checkpoints(&mut self) {
        let count = self.manifests.len() as u64;
        for end in (self.covered + RUN..=count).step_by(cast(RUN)).take(RUNS_AT_ONCE) {
            // The longest is written first: if the last short one is there, so are the longer ones that end
            // with it.
            for size in SIZES.into_iter().rev().filter(|size| end.is_multiple_of(*size)) {
                let manifests = self.manifests.get(cast(end - size)..cast(end)).unwrap_or_default();
                let bytes = manifests.iter().flat_map(Manifest::encode).collect();
                if (Run { size, end }).write(&self.store, bytes).is_err() {
                    return;
                }
            }
            self.covered = end;
        }
    }

    /// Reads the next manifest from its own object, if it exists.
    fn read_next(&mut self) -> Result<Option<&Manifest>, Error> {
        let name = manifest_name(self.next_sequence());
        let Some(bytes) = self.store.place().get(&name, MANIFEST_BYTES_MAX)? else { return Ok(None) };
        self.take(&name, &bytes).map(Some)
    }

    /// Checks a manifest that was read, and adds it to the chain.
    fn take(&mut self, name: &str, bytes: &[u8]) -> Result<&Manifest, Error> {
        let manifest = Manifest::decode(name, bytes)?;
        let place = self.manifests.len();
        let replaced = self.replaced(&manifest).map_err(|flaw| Error::damaged(name, flaw))?;
        if manifest.replaces.is_empty() {
            self.sealed.push(place);
        }
        self.live.splice(replaced, [place]);
        self.digest = Some(digest_of(bytes));
        self.manifests.push(manifest);
        self.manifests.last().ok_or_else(|| Error::damaged(MANIFESTS, "empty"))
    }

    /// Returns all manifests that were read, in order.
    pub fn manifests(&self) -> &[Manifest] {
        &self.manifests
    }

    /// Returns the last manifest that was read.
    pub fn last(&self) -> Option<&Manifest> {
        self.manifests.last()
    }

    /// Returns the last sealed chunk. Everything up to its last record is sealed.
    pub fn head(&self) -> Option<&Manifest> {
        // A compaction contains old records only, so it is never the head, even if its manifest is the last.
        self.manifests.get(*self.sealed.last()?)
    }

    /// Returns how many chunks were sealed, without compactions.
    pub fn sealed_len(&self) -> usize {
        self.sealed.len()
    }

    /// Returns a sealed chunk by its number, counted from 0 without compactions.
    pub fn sealed(&self, number: usize) -> Option<&Manifest> {
        self.manifests.get(*self.sealed.get(number)?)
    }

    /// Returns the sequence number of the next manifest.
    pub fn next_sequence(&self) -> u64 {
        self.last().map_or(1, |last| last.sequence.saturating_add(1))
    }

    /// Returns the chunks that make up the dataset now, in the order of their blocks: those that no other
    /// chunk replaces.
    pub fn live(&self) -> Vec<&Manifest> {
        self.live.iter().filter_map(|place| self.manifests.get(*place)).collect()
    }

    /// Returns the last of the [live](Self::live) chunks.
    pub fn last_live(&self) -> Option<&Manifest> {
        self.manifests.get(*self.live.last()?)
    }

    /// Returns the first of the [live](Self::live) chunks that ends at or after both this record and this
    /// block.
    pub fn live_from(&self, transid: u64, block: u64) -> Option<&Manifest> {
        let is_before = |place: &usize| {
            let chunk = self.manifests.get(*place);
            chunk.is_some_and(|chunk| chunk.last_transid < transid || chunk.last_block < block)
        };
        self.manifests.get(*self.live.get(self.live.partition_point(is_before))?)
    }

    /// Returns true if no other chunk has replaced this one.
    pub fn is_live(&self, chunk: &Manifest) -> bool {
        self.live_from(chunk.first_transid, 0).is_some_and(|live| live.chunk == chunk.chunk)
    }

    /// Returns true if a manifest would come next, but that it is a compaction of chunks of which some are
    /// replaced already.
    pub(crate) fn has_lost_race(&self, manifest: &Manifest) -> bool {
        let replaced: BTreeSet<&String> = self.manifests.iter().flat_map(|known| &known.replaces).collect();
        manifest.previous == self.digest && manifest.replaces.iter().any(|id| replaced.contains(id))
    }

    /// Returns the range of `live` that a manifest replaces, or what is wrong with the manifest.
    fn replaced(&self, manifest: &Manifest) -> Result<std::ops::Range<usize>, String> {
        let next = self.next_sequence();
        if manifest.sequence != next {
            return Err(format!("its sequence number is {}, and {next} comes next", manifest.sequence));
        }
        if manifest.previous != self.digest {
            let before = manifest_name(next - 1);
            return Err(format!("it does not follow {before}: one of the two was replaced"));
        }
        if let Some(last) = self.last().filter(|last| last.dataset != manifest.dataset) {
            return Err(format!(
                "it is of the dataset {:?}, the others of {:?}",
                manifest.dataset, last.dataset
            ));
        }
        if let Some(last) = self.last().filter(|last| last.version != manifest.version) {
            return Err(format!("it has version {}, and the others have {}", manifest.version, last.version));
        }
        if !manifest.replaces.is_empty() {
            return self
                .compacted(manifest)
                .ok_or_else(|| "it does not hold exactly what it replaces".to_owned());
        }
        let is_after = |head: &Manifest| {
            manifest.first_transid == head.last_transid.saturating_add(1)
                && manifest.first_block > head.last_block
        };
        match self.head() {
            Some(head) if !is_after(head) => {
                Err(format!("it does not begin after record {}", head.last_transid))
            }
            _ => Ok(self.live.len()..self.live.len()),
        }
    }

    /// Returns the range of `live` that a compaction replaces. `None` unless it covers exactly the records
    /// of these chunks.
    fn compacted(&self, manifest: &Manifest) -> Option<std::ops::Range<usize>> {
        let chunk = |place: &usize| self.manifests.get(*place);
        let is_before =
            |place: &usize| chunk(place).is_some_and(|chunk| chunk.first_block < manifest.first_block);
        let begin = self.live.partition_point(is_before);
        let places = begin..begin.checked_add(manifest.replaces.len())?;
        let replaced: Vec<&Manifest> = self.live.get(places.clone())?.iter().filter_map(chunk).collect();
        let named: BTreeSet<&String> = manifest.replaces.iter().collect();
        let (first, last) = (replaced.first()?, replaced.last()?);
        let is_whole = replaced.iter().all(|chunk| named.contains(&chunk.chunk))
            && (first.first_block, first.first_transid) == (manifest.first_block, manifest.first_transid)
            && (last.last_block, last.last_transid) == (manifest.last_block, manifest.last_transid);
        is_whole.then_some(places)
    }
}

/// The manifests are in memory, so `usize` can count them.
fn cast(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::{Arc, Mutex};

    use bytes::Bytes;

    use super::*;
    use crate::manifest::tests::manifest;
    use crate::place::Place;

    /// A store in memory that counts the requests.
    #[derive(Debug, Default)]
    struct Counted {
        objects: Mutex<BTreeMap<String, Bytes>>,
        requests: AtomicUsize,
    }

    impl Counted {
        fn asked(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Bytes>> {
            self.requests.fetch_add(1, Ordering::Relaxed);
            self.objects.lock().unwrap()
        }
    }

    impl Place for Counted {
        fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
            self.asked().insert(name.to_owned(), bytes);
            Ok(())
        }

        fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
            let mut objects = self.asked();
            let is_there = objects.contains_key(name);
            objects.entry(name.to_owned()).or_insert(bytes);
            Ok(if is_there { Created::Before } else { Created::Now })
        }

        fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, Error> {
            Ok(self.asked().get(name).cloned())
        }

        fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
            let names = self.asked();
            let names = names.keys().filter_map(|name| name.strip_prefix(directory)?.strip_prefix('/'));
            Ok(names.filter(|name| *name > after).map(str::to_owned).collect())
        }

        fn remove(&self, name: &str) -> Result<(), Error> {
            self.asked().remove(name);
            Ok(())
        }
    }

    /// Returns how many manifests a new reader finds, and how many requests it makes.
    fn read(store: &Store, place: &Counted) -> (usize, usize) {
        place.requests.store(0, Ordering::Relaxed);
        let mut chain = ManifestChain::of(store);
        chain.refresh().unwrap();
        (chain.manifests().len(), place.requests.load(Ordering::Relaxed))
    }

    #[test]
    fn a_long_chain_is_read_by_few_requests_and_without_its_checkpoints_too() {
        let place = Arc::new(Counted::default());
        let store = Store::of("memory://", Arc::clone(&place) as Arc<dyn Place>);
        let mut chain = ManifestChain::of(&store);
        let seal = |chain: &mut ManifestChain, count: u64| {
            for _ in 0..count {
                let first = chain.manifests().len() as u64 * 2;
                let next = manifest(chain.last(), first, first + 1);
                let next = Manifest { first_transid: first + 1, last_transid: first + 2, ..next };
                assert!(chain.publish(&next).unwrap());
            }
        };
        seal(&mut chain, 4096 + 2 * 64 + 5);
        // The requests: checkpoints of 16, 256 and 4,096 manifests from the first on; one of 16, and a
        // missing one of 256; seven of 16, and a missing one; five manifests, and a missing one; a listing,
        // and the next manifest.
        assert_eq!(read(&store, &place), (4229, 3 + 2 + 7 + 1 + 6 + 2));

        let some = |numbers: &[u64]| {
            place.requests.store(0, Ordering::Relaxed);
            let mut read = Vec::new();
            let missing = store.some_manifests(numbers, &mut |manifest| read.push(manifest)).unwrap();
            for manifest in &read {
                assert_eq!(Some(manifest), chain.manifests().get(cast(manifest.sequence) - 1));
            }
            (read.len(), missing, place.requests.load(Ordering::Relaxed))
        };
        assert_eq!(some(&[5, 4000, 4229]), (3, None, 3));
        assert_eq!(some(&[5, 6, 4000, 4230, 4231]), (3, Some(4230), 1 + 1 + 2));
        let all: Vec<u64> = (1..=4229).collect();
        // A checkpoint of 4,096; a missing one of 256; eight of 16, and a missing one; five manifests.
        assert_eq!(some(&all), (4229, None, 1 + 1 + 8 + 1 + 5));
        let mut count = 0;
        store.each_manifest(&mut |_| count += 1).unwrap();
        assert_eq!(count, 4229);

        let names: Vec<String> =
            place.asked().keys().filter(|name| name.starts_with("checkpoints")).cloned().collect();
        assert_eq!(names.len(), 264 + 16 + 1);
        for name in &names {
            place.put(name, "damaged".into()).unwrap();
        }
        assert_eq!(read(&store, &place).0, 4229);
        assert_eq!(some(&all).0, 4229);
        for name in &names {
            place.remove(name).unwrap();
        }
        // As if an earlier version had sealed the store. The next sealer writes the missing checkpoints.
        let mut late = ManifestChain::of(&store);
        late.refresh().unwrap();
        assert_eq!(read(&store, &place).0, 4229);
        seal(&mut late, 1);
        assert_eq!(read(&store, &place), (4230, 3 + 2 + 7 + 1 + 7 + 2));
    }

    #[test]
    fn the_place_of_a_chunk_is_found_through_compactions() {
        let store = Store::of("memory://", Arc::new(Counted::default()));
        let mut chain = ManifestChain::of(&store);
        for first in [0, 10, 20, 30] {
            let next = manifest(chain.last(), first, first + 9);
            chain.publish(&Manifest { first_transid: first + 1, last_transid: first + 10, ..next }).unwrap();
        }
        let [one, two] = [1, 2].map(|place| chain.manifests()[place].clone());
        let both = manifest(chain.last(), 10, 29);
        let replaces = vec![one.chunk.clone(), two.chunk.clone()];
        let both = Manifest { first_transid: 11, last_transid: 30, replaces, ..both };
        let part = Manifest { last_transid: 29, ..both.clone() };
        assert!(chain.compacted(&part).is_none(), "it does not hold all of them");
        assert!(chain.publish(&both).unwrap());
        let blocks = |chunk: Option<&Manifest>| chunk.map(|chunk| (chunk.first_block, chunk.last_block));
        assert_eq!(chain.live().into_iter().map(|chunk| chunk.first_block).collect::<Vec<_>>(), [0, 10, 30]);
        assert_eq!(blocks(chain.live_from(12, 0)), Some((10, 29)));
        assert_eq!(blocks(chain.live_from(1, 30)), Some((30, 39)));
        assert_eq!(blocks(chain.live_from(41, 0)), None);
        assert_eq!((chain.sealed_len(), blocks(chain.head())), (4, Some((30, 39))));
        let again = Manifest { sequence: 6, previous: chain.last().map(Manifest::digest), ..both };
        assert!(chain.publish(&again).is_err());
        assert_eq!(ManifestChain::of(&store).next_after(0).unwrap().len(), 5, "a new reader still opens it");
    }

    #[test]
    fn a_manifest_that_breaks_a_rule_is_never_written() {
        let store = Store::of("memory://", Arc::new(Counted::default()));
        let mut chain = ManifestChain::of(&store);
        let first = manifest(None, 0, 9);
        assert!(chain.publish(&first).unwrap());
        let good = manifest(Some(&first), 10, 19);
        let changes: [fn(&mut Manifest); 7] = [
            |m| m.version = 2,
            |m| m.sequence = 3,
            |m| m.previous = Some("0".repeat(64)),
            |m| m.dataset = "other".to_owned(),
            |m| m.first_transid += 1,
            |m| m.first_block -= 1,
            |m| m.replaces = vec!["0".repeat(64)],
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let mut bad = good.clone();
            change(&mut bad);
            bad.chunk = bad.computed_id().unwrap().to_hex();
            assert!(matches!(chain.publish(&bad), Err(Error::Damaged { .. })), "change {number}");
            assert_eq!(store.place().list(MANIFESTS, "").unwrap().len(), 1, "change {number}");
        }
        assert!(chain.publish(&first).unwrap() && !chain.publish(&manifest(None, 0, 8)).unwrap());
        assert!(chain.publish(&good).unwrap());
    }
}
