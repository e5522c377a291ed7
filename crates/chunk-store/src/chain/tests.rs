//! Tests of the manifest chain, its epochs and its salvage, on an in-memory store.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::*;
use crate::manifest::tests::manifest;
use crate::place::Place;

/// A store in memory that counts the requests.
#[derive(Debug, Default)]
struct CountingPlace {
    objects: Mutex<BTreeMap<String, Bytes>>,
    requests: AtomicUsize,
    /// Whether the next listing fails.
    fails_to_list: AtomicBool,
}

impl CountingPlace {
    fn count_request(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.objects.lock().unwrap()
    }
}

impl Place for CountingPlace {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.count_request().insert(name.to_owned(), bytes);
        Ok(())
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        let mut objects = self.count_request();
        let is_there = objects.contains_key(name);
        objects.entry(name.to_owned()).or_insert(bytes);
        Ok(if is_there { Created::Before } else { Created::Now })
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, Error> {
        Ok(self.count_request().get(name).cloned())
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        if self.fails_to_list.swap(false, Ordering::Relaxed) {
            return Err(Error::Store { what: "busy".to_owned(), is_transient: true });
        }
        let names = self.count_request();
        let names = names.keys().filter_map(|name| name.strip_prefix(directory)?.strip_prefix('/'));
        Ok(names.filter(|name| *name > after).map(str::to_owned).collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.count_request().remove(name);
        Ok(())
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let names = self.list(directory, "")?;
        Ok(names.iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned())).collect())
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.count_request().retain(|name, _| !name.starts_with(&format!("{directory}/")));
        Ok(())
    }
}

/// Returns how many manifests a new reader finds, and how many requests it makes.
fn read(store: &Store, place: &CountingPlace) -> (usize, usize) {
    place.requests.store(0, Ordering::Relaxed);
    let mut chain = ManifestChain::of(store);
    chain.refresh().unwrap();
    (chain.manifests().len(), place.requests.load(Ordering::Relaxed))
}

#[test]
fn a_long_chain_is_read_by_few_requests_and_without_its_checkpoints_too() {
    let place = Arc::new(CountingPlace::default());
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
    // The requests: a missing hint of epochs; checkpoints of 16, 256 and 4,096 manifests from the first on; one of
    // 16, and a missing one of 256; seven of 16, and a missing one; five manifests, and a missing one; a listing,
    // and the next manifest.
    assert_eq!(read(&store, &place), (4229, 1 + 3 + 2 + 7 + 1 + 6 + 2));

    let some = |numbers: &[u64]| {
        place.requests.store(0, Ordering::Relaxed);
        let mut read = Vec::new();
        let missing = store.some_manifests(numbers, &mut |manifest| read.push(manifest)).unwrap();
        for manifest in &read {
            assert_eq!(Some(manifest), chain.manifests().get(to_usize(manifest.sequence) - 1));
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
        place.count_request().keys().filter(|name| name.starts_with("checkpoints")).cloned().collect();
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
    assert_eq!(read(&store, &place), (4230, 1 + 3 + 2 + 7 + 1 + 7 + 2));
}

#[test]
fn the_place_of_a_chunk_is_found_through_compactions() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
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
    assert!(chain.state.compacted_range(&part).is_none(), "it does not hold all of them");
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
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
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
        assert_matches!(chain.publish(&bad), Err(Error::Damaged { .. }), "change {number}");
        assert_eq!(store.place().list(MANIFESTS, "").unwrap().len(), 1, "change {number}");
    }
    assert!(chain.publish(&first).unwrap() && !chain.publish(&manifest(None, 0, 8)).unwrap());
    assert!(chain.publish(&good).unwrap());
}

/// Writes the file of the next chunk, and returns its manifest.
fn upload(chain: &ManifestChain) -> Manifest {
    let first = chain.head().map_or(0, |head| head.last_block + 1);
    let mut next = manifest(None, first, first + 9);
    chain.link(&mut next);
    chain.store().place().put(&next.object_name("records.parquet"), "rows".into()).unwrap();
    next
}

fn seal(chain: &mut ManifestChain) -> Manifest {
    let next = upload(chain);
    assert!(chain.publish(&next).unwrap());
    next
}

fn begin_and_remove(chain: &mut ManifestChain, drops: &[&Manifest]) {
    assert!(
        chain.begin_epoch(drops.iter().map(|chunk| chunk.chunk.clone()).collect(), &Clock::system()).unwrap()
    );
    Epoch::read(chain.store(), chain.epoch()).unwrap().unwrap().remove_dead(chain.store()).unwrap();
}

#[test]
fn a_stalled_writer_wins_a_removed_number_and_nobody_believes_it() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    seal(&mut chain);
    begin_and_remove(&mut chain, &[]);
    let mut writer = chain.clone();
    let mut reader = chain.clone();
    let late = Manifest { last_record: "4".repeat(64), ..upload(&writer) };
    let [_, last] = [seal(&mut chain), seal(&mut chain)];
    begin_and_remove(&mut chain, &[]);
    // The manifest before it is the first mark, which stays.
    assert!(!writer.publish(&late).unwrap());
    assert_eq!(store.manifest(late.sequence).unwrap(), Some(late));
    reader.refresh().unwrap();
    assert_eq!([writer.head(), reader.head()], [Some(&last); 2]);
}

#[test]
fn a_chunk_that_was_written_in_an_earlier_epoch_is_refused_and_removed() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    let first = seal(&mut chain);
    let second = seal(&mut chain);
    let orphan = upload(&chain);
    store.place().put("chunks/mine/notes.txt", "kept".into()).unwrap();
    begin_and_remove(&mut chain, &[&first]);
    let mut late = orphan.clone();
    chain.link(&mut late);
    assert!(
        chain.publish(&Manifest { path: orphan.path, ..late }).unwrap_err().to_string().contains("epoch 1")
    );
    assert_eq!(
        store.place().folders("chunks").unwrap(),
        [second.path.strip_prefix("chunks/").unwrap(), "mine"]
    );
}

#[test]
fn a_new_reader_needs_as_few_requests_after_many_epochs_and_the_head_outlives_its_chunk() {
    let place = Arc::new(CountingPlace::default());
    let store = Store::of("memory://", Arc::clone(&place) as Arc<dyn Place>);
    let mut chain = ManifestChain::of(&store);
    let mut stalled = None;
    for _ in 0..50 {
        let chunk = seal(&mut chain);
        begin_and_remove(&mut chain, &[&chunk]);
        stalled.get_or_insert_with(|| chain.clone());
        // The hint; the epoch, and a missing one; twice a missing manifest and a missing epoch; a listing.
        assert_eq!((read(&store, &place), chain.live().len(), chain.head()), ((1, 8), 0, Some(&chunk)));
    }
    assert_eq!(place.list(MANIFESTS, "").unwrap().len(), 3, "those up to the first mark, and the last mark");
    let mut stalled = stalled.unwrap();
    let before = place.requests.load(Ordering::Relaxed);
    stalled.refresh().unwrap();
    assert_eq!((stalled.head(), place.requests.load(Ordering::Relaxed) - before), (chain.head(), 7));
    place.remove("epochs/recent").unwrap();
    let mut without_hint = ManifestChain::of(&store);
    without_hint.refresh().unwrap();
    assert_eq!(without_hint.epoch(), 50);
}

#[test]
fn a_backup_with_later_marks_than_epochs_goes_on() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    for _ in 0..3 {
        seal(&mut chain);
        assert!(chain.begin_epoch(Vec::new(), &Clock::system()).unwrap());
    }
    for number in [2, 3] {
        store.place().remove(&format!("epochs/{number:020}.json")).unwrap();
    }
    store.place().put("epochs/recent", "1".into()).unwrap();
    let mut restored = ManifestChain::of(&store);
    restored.refresh().unwrap();
    let mut reader = restored.clone();
    seal(&mut restored);
    begin_and_remove(&mut restored, &[]);
    reader.refresh().unwrap();
    assert_eq!((reader.epoch(), reader.live().len()), (4, 4));
}

fn replace_once(store: &Store, name: &str, old: &str, new: &str) {
    let text = String::from_utf8(store.place().get(name, u64::MAX).unwrap().unwrap().to_vec()).unwrap();
    assert_eq!(text.matches(old).count(), 1, "{old} in {text}");
    store.place().put(name, text.replace(old, new).into()).unwrap();
}

#[test]
fn no_flipped_bit_in_an_epoch_or_the_newest_manifest_is_believed() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    seal(&mut chain);
    begin_and_remove(&mut chain, &[]);
    let assert_rejected = |name: &str, is_accepted: &dyn Fn() -> bool| {
        let whole = store.place().get(name, u64::MAX).unwrap().unwrap();
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            store.place().put(name, flipped.into()).unwrap();
            assert!(!is_accepted(), "bit {bit} of {name}");
        }
        store.place().put(name, whole).unwrap();
        assert!(is_accepted());
    };
    let opens = || ManifestChain::of(&store).refresh().is_ok();
    assert_rejected(&crate::epoch::epoch_name(1), &opens);
    let spare = || store.place().get("upkeep/epoch.json", u64::MAX).unwrap().unwrap();
    assert_rejected("upkeep/epoch.json", &|| Epoch::try_decode_spare(&spare()).is_ok());
    for summary in [None, Some(&Summary::default())] {
        let newest = upload(&chain);
        assert!(chain.publish_with(&newest, summary).unwrap());
        assert_rejected(&manifest_name(newest.sequence), &opens);
    }
}

#[test]
fn a_damaged_path_in_a_manifest_without_a_checksum_costs_no_file() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chunk = manifest(None, 0, 9);
    chunk.path = format!("chunks/0-9-{}", chunk.computed_id().unwrap().short());
    store.place().put(&chunk.object_name("records.parquet"), "rows".into()).unwrap();
    assert!(ManifestChain::of(&store).publish(&chunk).unwrap());
    replace_once(&store, &manifest_name(1), "chunks/0-9", "chunks/0-8");
    let mut chain = ManifestChain::of(&store);
    chain.refresh().unwrap();
    begin_and_remove(&mut chain, &[]);
    assert_eq!(store.place().list(&chunk.path, "").unwrap(), ["records.parquet"]);
}

#[test]
fn a_damaged_copy_that_looks_like_a_manifest_is_passed_over_and_written_again() {
    for number in 1..=32_u64 {
        let store = Store::of("memory://", Arc::new(CountingPlace::default()));
        let mut chain = ManifestChain::of(&store);
        let all: Vec<Manifest> = (0..33).map(|_| seal(&mut chain)).collect();
        let name = format!("checkpoints/16/{:020}.jsonl", number.next_multiple_of(CHECKPOINT_SIZE_MIN));
        let whole = store.place().get(&name, u64::MAX).unwrap();
        replace_once(&store, &name, &all[to_usize(number) - 1].path, "chunks/other");
        if !number.is_multiple_of(CHECKPOINT_SIZE_MIN) {
            store.each_manifest(&mut |read| assert_eq!(read, all[to_usize(read.sequence) - 1])).unwrap();
        }
        let mut late = ManifestChain::of(&store);
        assert_eq!(late.next_after(0).unwrap(), all, "copy {number}");
        seal(&mut late);
        assert_eq!(store.place().get(&name, u64::MAX).unwrap(), whole, "copy {number}");
    }
}

#[test]
fn an_inspection_names_a_damaged_epoch_or_mark_and_nothing_that_upkeep_has_removed() {
    for (name, key) in [(crate::epoch::epoch_name(3), "first_mark"), (manifest_name(6), "dataset\":\"d")] {
        let store = Store::of("memory://", Arc::new(CountingPlace::default()));
        let mut chain = ManifestChain::of(&store);
        for _ in 0..3 {
            seal(&mut chain);
            begin_and_remove(&mut chain, &[]);
        }
        replace_once(&store, &name, key, &format!("{key}x"));
        let mut problems = crate::Problems::default();
        assert_eq!(crate::inspect(&store, &mut problems).unwrap().chunks.len(), 3);
        assert_eq!(problems.into_vec().into_iter().map(|problem| problem.name).collect::<Vec<_>>(), [name]);
    }
}

#[test]
fn a_salvage_names_only_directories_whose_rows_it_lacks() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    let [_, _, lost, _] = [(); 4].map(|()| seal(&mut chain));
    store.place().put("chunks/0-19-0123456789abcdef/records.parquet", "merged".into()).unwrap();
    store.place().remove(&manifest_name(lost.sequence)).unwrap();
    assert_eq!(crate::Salvage::of(&store).unwrap().uncovered_directories(&store).unwrap(), [lost.path]);
}

#[test]
fn a_salvage_keeps_the_chunks_that_a_marker_has_brought_back() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    let originals = [seal(&mut chain), seal(&mut chain)];
    let replaces = originals.iter().map(|chunk| chunk.chunk.clone()).collect();
    let mut merged =
        Manifest { replaces, ..manifest(None, originals[0].first_block, originals[1].last_block) };
    chain.link(&mut merged);
    assert!(chain.publish(&merged).unwrap());
    assert!(chain.take_back(vec![merged.chunk], &Clock::system()).unwrap());

    store.place().remove(&crate::epoch::epoch_name(1)).unwrap();
    assert!(crate::Salvage::of(&store).unwrap().chunks().eq(&originals));
}

#[test]
fn a_gap_is_reported_until_it_is_repaired_and_nothing_is_written_into_it() {
    for fails_to_list in [false, true] {
        let place = Arc::new(CountingPlace::default());
        let store = Store::of("memory://", Arc::clone(&place) as Arc<dyn Place>);
        let mut chain = ManifestChain::of(&store);
        let [_, lost, newest] = [(); 3].map(|()| seal(&mut chain));
        place.remove(&manifest_name(lost.sequence)).unwrap();
        place.fails_to_list.store(fails_to_list, Ordering::Relaxed);
        let mut stuck = ManifestChain::of(&store);
        stuck.refresh().unwrap_err();
        let tries = [
            stuck.clone().refresh(),
            stuck.clone().publish(&upload(&stuck)).map(drop),
            stuck.clone().begin_epoch(Vec::new(), &Clock::system()).map(drop),
        ];
        for tried in tries {
            assert_matches!(tried, Err(Error::Damaged { name, .. }) if name == manifest_name(lost.sequence));
        }
        assert_eq!(store.manifest(lost.sequence).unwrap(), None);
        place.put(&manifest_name(lost.sequence), lost.encode().into()).unwrap();
        stuck.refresh().unwrap();
        assert_eq!(stuck.head(), Some(&newest));
    }
}

#[test]
fn a_reader_that_stands_before_damage_goes_on_when_the_loss_is_accepted() {
    for (epochs, is_removed) in [(0, true), (0, false), (2, true), (2, false)] {
        let store = Store::of("memory://", Arc::new(CountingPlace::default()));
        let mut chain = ManifestChain::of(&store);
        let mut lost = seal(&mut chain);
        for epoch in 0..2 {
            lost = seal(&mut chain);
            if epoch < epochs {
                assert!(chain.begin_epoch(Vec::new(), &Clock::system()).unwrap());
            }
        }
        let newest = seal(&mut chain);
        let name = manifest_name(lost.sequence);
        store.place().remove(&crate::epoch::epoch_name(2)).unwrap();
        if is_removed { store.place().remove(&name) } else { store.place().put(&name, "{".into()) }.unwrap();
        let mut reader = ManifestChain::of(&store);
        reader.refresh().unwrap_err();
        assert!(crate::Salvage::of(&store).unwrap().begin_epoch(&store, &Clock::system()).unwrap());
        reader.refresh().unwrap();
        assert_eq!((reader.live().len(), reader.head()), (3, Some(&newest)), "{epochs} epochs, {is_removed}");
    }
}

#[test]
fn a_lost_epoch_does_not_keep_earlier_ones_from_being_emptied() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    let mut chain = ManifestChain::of(&store);
    for _ in 0..4 {
        seal(&mut chain);
        assert!(chain.begin_epoch(Vec::new(), &Clock::system()).unwrap());
    }
    store.place().remove(&crate::epoch::epoch_name(3)).unwrap();
    begin_and_remove(&mut chain, &[]);
    let is_full = |number| Epoch::read(&store, number).unwrap().is_some();
    assert_eq!([1, 2, 4, 5].map(is_full), [false, false, false, true]);
}

#[test]
fn a_store_has_its_name_as_long_as_one_manifest_has_it() {
    let store = Store::of("memory://", Arc::new(CountingPlace::default()));
    assert_eq!(store.dataset().unwrap(), None);
    let mut chain = ManifestChain::of(&store);
    let [.., third] = [(); 3].map(|()| seal(&mut chain));
    store.place().remove(&manifest_name(1)).unwrap();
    store.place().put(&manifest_name(2), "{".into()).unwrap();
    assert_eq!(store.dataset().unwrap(), Some(third.dataset));
    store.place().remove(&manifest_name(3)).unwrap();
    assert_matches!(store.dataset(), Err(Error::Damaged { .. }));
}

/// Returns a store with two chunks, the marker of epoch 1 with its object and spare copy, and manifests 4 and 5.
fn store_with_an_epoch() -> (Store, Arc<CountingPlace>) {
    let place = Arc::new(CountingPlace::default());
    let store = Store::of("memory://", Arc::clone(&place) as Arc<dyn Place>);
    let mut chain = ManifestChain::of(&store);
    seal(&mut chain);
    seal(&mut chain);
    begin_and_remove(&mut chain, &[]);
    let summarized = upload(&chain);
    assert!(chain.publish_with(&summarized, Some(&Summary::default())).unwrap());
    seal(&mut chain);
    (store, place)
}

/// Edits a stored JSON object as another program would have written it. A checksum stays valid.
fn rewrite(store: &Store, name: &str, edit: impl FnOnce(&mut serde_json::Value)) {
    let stored = store.place().get(name, u64::MAX).unwrap().unwrap();
    let plain = crate::checksum::strip(&stored).unwrap();
    let mut object = serde_json::from_slice(&plain).unwrap();
    edit(&mut object);
    let edited = format!("{object}\n").into_bytes();
    let edited = if plain.len() < stored.len() { crate::checksum::add(&edited) } else { edited };
    store.place().put(name, edited.into()).unwrap();
}

/// Sets the version of the JSON object at `pointer` to 9, applies `edit` to it, and asserts that no loss is accepted.
#[track_caller]
fn assert_salvage_rejects_version(name: &str, pointer: &str, edit: fn(&mut serde_json::Value)) {
    let (store, place) = store_with_an_epoch();
    rewrite(&store, name, |object| {
        let newer = object.pointer_mut(pointer).unwrap();
        newer["version"] = 9.into();
        edit(newer);
    });
    let before = place.objects.lock().unwrap().clone();

    let accepted =
        crate::Salvage::of(&store).and_then(|salvage| salvage.begin_epoch(&store, &Clock::system()));
    let Err(Error::NewerFormat { name: rejected, format }) = accepted else {
        panic!("{name} {pointer}: {accepted:?}")
    };
    assert_eq!(rejected, name);
    assert!(format.to_string().starts_with("it has version 9 of the "), "{format}");
    assert_eq!(*place.objects.lock().unwrap(), before);
}

#[test]
fn a_salvage_rejects_a_manifest_of_an_unknown_version() {
    assert_salvage_rejects_version(&manifest_name(4), "", |_| {});
    assert_salvage_rejects_version(&manifest_name(5), "", |_| {});
}

#[test]
fn a_salvage_rejects_an_epoch_of_an_unknown_version() {
    let name = crate::epoch::epoch_name(1);
    assert_salvage_rejects_version(&name, "", |_| {});
    assert_salvage_rejects_version(&name, "", |epoch| epoch["added"] = true.into());
}

#[test]
fn a_salvage_rejects_an_epoch_with_a_manifest_of_an_unknown_version() {
    for pointer in ["/chunks/0/0", "/chunks/1/0", "/head"] {
        assert_salvage_rejects_version(&crate::epoch::epoch_name(1), pointer, |_| {});
    }
}

#[test]
fn a_salvage_skips_corrupt_objects() {
    let corruptions: [fn(&Store, &str); 4] = [
        |store, name| store.place().put(name, "{".into()).unwrap(),
        |store, name| rewrite(store, name, |object| object["added"] = true.into()),
        |store, name| rewrite(store, name, |object| object["version"] = "x".into()),
        // The checksum shows that no program wrote this version.
        |store, name| {
            let stored = store.place().get(name, u64::MAX).unwrap().unwrap();
            let text = str::from_utf8(&stored).unwrap().replace("\"version\":1", "\"version\":9");
            store.place().put(name, text.into()).unwrap();
        },
    ];
    for (number, corrupt) in corruptions.into_iter().enumerate() {
        let (store, _) = store_with_an_epoch();
        for name in [&crate::epoch::epoch_name(1), "upkeep/epoch.json", &manifest_name(3), &manifest_name(4)]
        {
            corrupt(&store, name);
        }
        let salvage = crate::Salvage::of(&store).unwrap();
        let sequences: Vec<u64> = salvage.chunks().map(|chunk| chunk.sequence).collect();
        assert_eq!(sequences, [1, 2, 5], "corruption {number}");
        assert!(salvage.begin_epoch(&store, &Clock::system()).unwrap());
    }
}

/// Changes to a manifest that this program cannot parse, or considers invalid.
const NEWER_FORMATS: [fn(&mut serde_json::Value); 4] = [
    |manifest| manifest["added"] = true.into(),
    |manifest| manifest["summary"]["added"] = true.into(),
    |manifest| manifest["gaps"] = "none".into(),
    |manifest| manifest["last_transid"] = 1000.into(),
];

#[test]
fn a_salvage_rejects_a_newer_manifest_whatever_its_keys_are() {
    for edit in NEWER_FORMATS {
        assert_salvage_rejects_version(&manifest_name(4), "", edit);
    }
}

#[test]
fn a_salvage_rejects_an_epoch_with_a_newer_manifest_whatever_its_keys_are() {
    for edit in NEWER_FORMATS {
        for pointer in ["/chunks/0/0", "/head"] {
            assert_salvage_rejects_version(&crate::epoch::epoch_name(1), pointer, edit);
        }
    }
}

#[test]
fn a_salvage_rejects_a_spare_epoch_of_an_unknown_version() {
    for pointer in ["", "/chunks/0/0", "/head"] {
        assert_salvage_rejects_version("upkeep/epoch.json", pointer, |_| {});
        assert_salvage_rejects_version("upkeep/epoch.json", pointer, |newer| newer["added"] = true.into());
    }
}
