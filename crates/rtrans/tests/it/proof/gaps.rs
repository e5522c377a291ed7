//! Tests ids without a record against a model: random appends, skips, lost files, rollbacks, rewinds, trims and restarts.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use host::Clock;
use host::sim::{Random, SimDisk, repetitions};
use rtrans::{
    Batch, Consumers, Error, FindingKind, Log, Reader, Record, Retention, Severity, TransId, TypeNo, check_on,
};

use super::kit::{id, seeds, setting, small};

/// What an id stands for. Skipped ids are not in the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    /// A record, with the number that its payload repeats.
    Intact(u64),
    Lost,
}

struct World {
    random: Random,
    sim: SimDisk,
    codec: u16,
    log: Log,
    /// A reader as in another process.
    outside: Reader,
    entries: BTreeMap<u64, Entry>,
    given_up: BTreeSet<u64>,
    ids: Range<u64>,
    /// The files that a rollback has begun. Without one, the records that it has superseded would come back.
    rollback_files: BTreeSet<u64>,
    steps: Vec<String>,
}

impl World {
    fn new(seed: u64) -> World {
        let sim = SimDisk::new(seed);
        let codec = if seed.is_multiple_of(3) { 2 } else { 0 };
        let log = open(&sim, codec);
        World {
            random: Random::new(seed),
            outside: Reader::open_on(&sim.disk()).unwrap(),
            sim,
            codec,
            log,
            entries: BTreeMap::new(),
            given_up: BTreeSet::new(),
            ids: 1..1,
            rollback_files: BTreeSet::new(),
            steps: Vec::new(),
        }
    }

    fn step(&mut self) {
        match self.random.below(16) {
            0..5 => self.append(),
            5..8 => self.skip(),
            8 => self.lose_file(),
            9 => self.give_up(),
            10 => self.truncate(),
            11 => self.rewind(),
            12 => self.trim(),
            13 => self.retain(),
            _ => self.restart(|_| {}),
        }
    }

    fn append(&mut self) {
        let count = 1 + self.random.below(12);
        self.steps.push(format!("append {count} at {}", self.ids.end));
        for _ in 0..count {
            let number = self.random.next();
            let batch = Batch::new().expect_last(self.log.last());
            let bytes = payload(number);
            let appended = self.log.append_batch(&batch.push(TypeNo(0), &bytes)).unwrap();
            assert_eq!(appended.first, Some(id(self.ids.end)));
            self.entries.insert(self.ids.end, Entry::Intact(number));
            self.ids.end += 1;
        }
    }

    fn skip(&mut self) {
        // An offset table can list a short gap, but not a long one.
        let next = self.ids.end + if self.random.once_in(4) { 1 << 30 } else { 1 + self.random.below(20) };
        self.steps.push(format!("skip to {next}"));
        self.log.skip_to(id(next), self.log.new_timeline().unwrap()).unwrap();
        self.ids = if self.ids.is_empty() { next..next } else { self.ids.start..next };
    }

    fn lose_file(&mut self) {
        let files = self.log.cut(u64::MAX).unwrap().files;
        let index = usize::try_from(self.random.below(files.len().max(1) as u64)).unwrap();
        let Some([file, later]) = files.get(index..index + 2) else { return };
        if self.rollback_files.contains(&file.number) {
            return;
        }

        let first_of = |head: &[u8]| u64::from_le_bytes(head[40..48].try_into().unwrap());
        let lost = first_of(&file.head)..first_of(&later.head);
        self.steps.push(format!("lose file {} with {lost:?}", file.number));
        self.restart(|sim| sim.disk().remove_file(&file.path).unwrap());
        self.entries.range_mut(lost).for_each(|(_, entry)| *entry = Entry::Lost);
    }

    fn give_up(&mut self) {
        let Some(Error::Corrupt(corruption)) = self.log.scan(..).find_map(Result::err) else { return };
        let (first, last) = corruption.ids.unwrap();
        let some = id(first.get() + self.random.below(last.get() - first.get() + 1));
        let last = if self.random.once_in(2) { some } else { last };
        self.steps.push(format!("give up {first} to {last}"));
        self.log.give_up(first, last).unwrap();
        self.given_up.extend(first.get()..=last.get());
    }

    fn truncate(&mut self) {
        let next = self.some_id().max(self.ids.start);
        self.steps.push(format!("truncate before {next}"));
        self.log.truncate_after(id(next).previous()).unwrap();
        self.roll_back(next);
    }

    fn rewind(&mut self) {
        let next = if self.random.once_in(2) { 1 + self.random.below(self.ids.end) } else { self.some_id() };
        self.steps.push(format!("rewind to {next}"));
        self.log.rewind_to(id(next)).unwrap();
        self.roll_back(next);
        self.outside = Reader::open_on(&self.sim.disk()).unwrap();
    }

    fn roll_back(&mut self, next: u64) {
        if next < self.ids.end {
            self.rollback_files.extend(self.log.cut(u64::MAX).unwrap().files.last().map(|file| file.number));
        }
        self.entries.split_off(&next);
        self.given_up.split_off(&next);
        self.ids = self.ids.start.min(next)..next;
    }

    fn trim(&mut self) {
        let first = self.some_id().min(self.some_id());
        self.steps.push(format!("trim before {first}"));
        let trimmed = self.log.trim_before(id(first)).unwrap();
        assert_eq!(trimmed.records, self.entries.range(..first).count() as u64);
        self.entries = self.entries.split_off(&first);
        self.ids.start = self.ids.start.max(first);
        assert_eq!(trimmed.first.map(TransId::get), self.entries.keys().next().copied());
    }

    fn retain(&mut self) {
        let records = self.random.below(60);
        self.steps.push(format!("retain {records}"));
        let policy =
            Retention { records_max: Some(records), consumers: Consumers::Ignore, ..Retention::default() };
        let trimmed = self.log.retain(&policy).unwrap();
        assert_eq!(trimmed.records, (self.entries.len() as u64).saturating_sub(records));
        self.ids.start = self.log.first_id().get();
        self.entries = self.entries.split_off(&self.ids.start);
    }

    fn restart(&mut self, change: impl FnOnce(&SimDisk)) {
        self.steps.push("restart".to_owned());
        self.log.clone().close().unwrap();
        change(&self.sim);
        self.log = open(&self.sim, self.codec);
        self.outside = Reader::open_on(&self.sim.disk()).unwrap();
    }

    /// Returns an id near a record, or near an end of the log. It is at most the next id.
    fn some_id(&mut self) -> u64 {
        let mut known: Vec<u64> = self.entries.keys().copied().collect();
        known.extend([self.ids.start, self.ids.end]);
        let near = known[usize::try_from(self.random.below(known.len() as u64)).unwrap()];
        (near + self.random.below(7)).saturating_sub(3).clamp(1, self.ids.end)
    }

    fn verify(&mut self) {
        self.outside.refresh().unwrap();
        let count = self.random.below(30);
        let from = self.some_id().max(self.ids.start);
        for reader in [self.log.reader(), &self.outside] {
            self.verify_reader(reader, from, count);
        }
        self.verify_check();

        let mut consumer = self.log.consumer("consumer").unwrap();
        consumer.reset(id(from).previous()).unwrap();
        let unread = self.entries.range(from..).count() as u64;
        for reader in [self.log.reader(), &self.outside] {
            assert_eq!(reader.consumers().unwrap()[0].lag, unread);
        }
        let blockers = self.log.who_blocks(id(self.ids.end)).unwrap();
        assert_eq!(blockers.iter().map(|blocker| blocker.records).sum::<u64>(), unread);
        let records = std::iter::from_fn(|| consumer.next_batch(1).map(|mut one| one.pop()).transpose());
        assert_eq!(without_losses_before(from, entries_of(records)), self.entries_from(from));
    }

    fn verify_reader(&self, reader: &Reader, from: u64, count: u64) {
        let all = self.entries_from(0);
        assert_eq!(reader.first_id().get()..reader.next_id().get(), self.ids);
        assert_eq!(reader.first().map(TransId::get), all.first().map(|(id, _)| *id));
        assert_eq!(reader.last().map(TransId::get), all.last().map(|(id, _)| *id));

        assert_eq!(entries_of(reader.scan(..)), all);
        assert_eq!(entries_of(reader.scan(..).types([TypeNo(0)])), all);
        assert_eq!(entries_of(reader.scan_rev(..).collect::<Vec<_>>().into_iter().rev()), all);

        let mut follow = reader.follow(id(from));
        let records = std::iter::from_fn(|| follow.next_within(Duration::ZERO).transpose());
        assert_eq!(without_losses_before(from, entries_of(records)), self.entries_from(from));
        let tail = &all[all.len().saturating_sub(usize::try_from(count).unwrap())..];
        let start = tail.first().map_or(0, |(id, _)| *id);
        assert_eq!(without_losses_before(start, entries_of(reader.tail(count))), tail);

        match self.entries.get(&from) {
            Some(Entry::Intact(_)) => assert_matches!(reader.read(id(from)), Ok(Some(_))),
            Some(Entry::Lost) => assert_matches!(reader.read(id(from)), Err(Error::Corrupt(_))),
            None => assert_matches!(reader.read(id(from)), Ok(None)),
        }
        let oldest = all.iter().find(|(_, entry)| *entry != Entry::Lost).map(|(id, _)| *id);
        assert_eq!(reader.seek_time(UNIX_EPOCH).unwrap().map(TransId::get), oldest);
    }

    /// Checks that `check` reports each loss that was not accepted, and nothing else.
    fn verify_check(&self) {
        let findings = check_on(&self.sim.disk()).unwrap();
        let is_intact = |entry: &&Entry| **entry != Entry::Lost;
        assert_eq!(findings.records, self.entries.values().filter(is_intact).count() as u64);

        let mut reported = BTreeSet::new();
        for finding in &findings.list {
            if finding.kind == FindingKind::Index {
                assert_eq!(finding.at.what, "the index is missing");
                continue;
            }
            let Some((first, last)) = finding.at.ids else {
                assert!(self.steps.iter().any(|step| step.starts_with("lose")), "{finding}");
                continue;
            };
            for number in first.get().max(self.ids.start)..=last.get() {
                assert_eq!(self.entries.get(&number), Some(&Entry::Lost), "{finding}");
                reported.extend((finding.severity == Severity::Damage).then_some(number));
            }
            let is_accepted =
                (first.get().max(self.ids.start)..=last.get()).all(|id| self.given_up.contains(&id));
            assert_eq!(finding.severity == Severity::Note, is_accepted, "{finding}");
        }

        for (number, entry) in &self.entries {
            let is_known = reported.contains(number) || self.given_up.contains(number);
            assert_eq!(*entry == Entry::Lost, is_known, "record {number}: {findings:?}");
        }
    }

    fn entries_from(&self, from: u64) -> Vec<(u64, Entry)> {
        self.entries.range(from..).map(|(id, entry)| (*id, *entry)).collect()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the steps: {:#?}", self.steps);
        }
    }
}

fn open(sim: &SimDisk, codec: u16) -> Log {
    Log::open_on(&sim.disk(), &Clock::system(), small(codec)).unwrap()
}

fn payload(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(40)
}

/// Returns what a reader has found, with one entry for each id that an error names.
fn entries_of(records: impl Iterator<Item = Result<Record, Error>>) -> Vec<(u64, Entry)> {
    let mut entries = Vec::new();
    for record in records {
        match record {
            Ok(record) => {
                let number = u64::from_le_bytes(record.bytes[..8].try_into().unwrap());
                entries.push((record.id.get(), Entry::Intact(number)));
            }
            Err(Error::Corrupt(corruption)) => {
                let (first, last) = corruption.ids.unwrap();
                assert!(last.get() - first.get() < 1000, "{corruption}");
                entries.extend((first.get()..=last.get()).map(|id| (id, Entry::Lost)));
            }
            Err(error) => panic!("{error}"),
        }
    }
    entries
}

/// An error names its whole gap, which may begin before the range that was read.
fn without_losses_before(from: u64, mut entries: Vec<(u64, Entry)>) -> Vec<(u64, Entry)> {
    entries.retain(|(id, entry)| *id >= from || *entry != Entry::Lost);
    entries
}

#[test]
fn skipped_ids_are_passed_and_lost_records_reported_after_any_mix_of_changes() {
    for seed in seeds(repetitions(20, 2000)) {
        eprintln!("LOGHOLD_SEED={seed}");
        let mut world = World::new(seed);
        for _ in 0..setting("LOGHOLD_STEPS", 40) {
            world.step();
            world.verify();
        }
    }
}

#[test]
fn a_trim_removes_the_superseded_files_before_a_lost_one() {
    let mut world = World::new(1);
    while world.log.cut(u64::MAX).unwrap().files.len() < 6 {
        world.append();
    }
    let superseded = world.log.cut(u64::MAX).unwrap().files;
    world.restart(|sim| sim.disk().remove_file(&superseded[1].path).unwrap());
    world.log.truncate_after(None).unwrap();
    world.log.skip_to(id(2), world.log.new_timeline().unwrap()).unwrap();
    world.restart(|_| {});

    // The newest ones stay for recycling.
    assert!(world.sim.disk().stat(&superseded[0].path).is_err());
}
