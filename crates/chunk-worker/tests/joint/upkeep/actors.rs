//! The processes of a run, and the log and the store that they share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chunk_store::{Error, ManifestChain, chunk_folder};
use chunk_worker::Follower;
use host::sim::{ManualClock, Random, SimDisk};
use rtrans::{Log, Options, Threads, TypeNo};
use sealer::{
    Depth, Expiry, Keeper, Plan, SealedTables, Sealer, Source, Upkeep, audit, compact, write_iceberg,
};

use crate::bucket::FILE;
use crate::followers::{Deaf, Files, expect_no_overlap, following, hex, open_manager};
use crate::turns::{Gate, Start};
use crate::upkeep::GRACE;
use crate::upkeep::judge::records_in;
use crate::upkeep::store::Bucket;

#[derive(Debug)]
pub(super) struct Site {
    seed: u64,
    pub(super) bucket: Bucket,
    pub(super) time: ManualClock,
    pub(super) log: Log,
    /// The value of `columns` in the plans.
    columns: &'static str,
    pub(super) upkeep: Upkeep,
}

impl Site {
    pub(super) fn new(seed: u64, dice: &mut Random) -> Site {
        let mut site = Site::of(seed, if seed.is_multiple_of(2) { "auto" } else { "raw" });
        if dice.below(3) > 0 {
            site.expire_after(Duration::from_secs(100 + dice.below(400)));
        }
        site
    }

    pub(super) fn of(seed: u64, columns: &'static str) -> Site {
        let time = ManualClock::new(UNIX_EPOCH + Duration::from_secs(1_700_000_000));
        let options = Options { threads: Threads::None, ..Options::default() };
        let log = Log::open_on(&SimDisk::new(seed).disk(), &time.clock(), options).unwrap();
        let mut upkeep = Upkeep::default();
        upkeep.grace = GRACE;
        Site { seed, bucket: Bucket::new(time.clock()), time, log, columns, upkeep }
    }

    pub(super) fn expire_after(&mut self, age: Duration) {
        self.upkeep.expire = vec![Expiry::Age(age)];
        self.bucket.judge().age_max = age;
    }

    /// Each sealer is a consumer of its own, and cuts chunks in its own way.
    pub(super) fn plan(&self, sealer: usize, pins: &str) -> Plan {
        let text = format!(
            "dataset = 'joint'\nstore = 'file:///nowhere'\nnumbering = 'one-per-block'\nfinality = {{ lag = 0 }}\n\
             consumer = 'sealer-{sealer}'\ncut = {{ records = {} }}\n\
             [[table]]\nfile = '{FILE}'\ncolumns = '{}'\n{pins}",
            sealer + 1,
            self.columns
        );
        Plan::parse(&text).unwrap()
    }

    pub(super) fn sealer(&self, plan: Plan, store: &chunk_store::Store) -> Sealer {
        Sealer::open_on(plan, Source::Reader(self.log.reader().clone()), store, &self.time.clock())
            .unwrap()
            .trusting_store()
    }

    pub(super) fn keeper(&self, store: &chunk_store::Store) -> Keeper {
        Keeper::new(self.plan(0, ""), self.upkeep.clone(), store, &self.time.clock())
    }

    pub(super) fn append(&self) {
        let mut judge = self.bucket.judge();
        judge.appended_at.push(self.now());
        let number = judge.appended_at.len();
        self.log
            .append(TypeNo(0), format!(r#"{{"n":{number},"k{}":true}}"#, number / 20).as_bytes())
            .unwrap();
    }

    fn now(&self) -> Duration {
        self.time.clock().monotonic()
    }

    pub(super) fn pass_second(&self, dice: &mut Random) {
        self.time.advance(Duration::from_secs(1));
        if dice.below(7) == 0 {
            self.append();
        }
        if self.bucket.judge().sealed() > 0 && self.bucket.names("iceberg/").is_empty() {
            write_iceberg(&self.bucket.store()).unwrap();
        }
    }

    pub(super) fn calm_down(&self) {
        self.bucket.judge().is_calm = true;
    }

    /// Seals one more record, so that an epoch begins after all that the faults have left.
    pub(super) fn seal_last(&self) {
        self.append();
        self.sealer(self.plan(2, self.pins()), &self.bucket.store()).seal_now().unwrap();
    }

    fn pins(&self) -> &'static str {
        if self.columns == "auto" && self.now() > 8 * GRACE { "pins = { n = 'text' }" } else { "" }
    }

    fn is_calm(&self) -> bool {
        self.bucket.judge().is_calm
    }

    pub(super) fn expect_tidy(&self) {
        let store = self.bucket.store();
        let mut keeper = self.keeper(&store);
        // Rows keep expiring, so the keeper gets a last grace without that.
        let mut upkeep = self.upkeep.clone();
        upkeep.expire.clear();
        keeper.configure(&upkeep);
        // A table that has had an age notes its time every half hour, for ever.
        while let Some(pause) = keeper.step().unwrap().next_in.filter(|pause| *pause <= 10 * GRACE) {
            self.time.advance(pause);
        }
        assert_eq!(audit(&store, Depth::Digests, &mut |_, _| {}).unwrap().problems, []);
        let chunks = self.bucket.names("chunks/");
        let manifests = self.bucket.names("manifests/0");
        let iceberg = self.bucket.names("iceberg/");
        let objects = self.bucket.objects.lock().unwrap();
        let judge = self.bucket.judge();
        assert_eq!(judge.sealed(), judge.appended_at.len() as u64, "sealing has stopped");
        let live: BTreeSet<&str> = judge.truth.live().into_iter().map(|chunk| chunk.path.as_str()).collect();
        assert_eq!(
            chunks.iter().filter_map(|name| chunk_folder(name)).collect::<BTreeSet<_>>(),
            live,
            "dead files stay"
        );
        let is_mark = |name: &&String| objects[*name].ends_with(b"\"version\":3}\n");
        assert!(
            manifests.iter().skip_while(|name| !is_mark(name)).count() <= 2,
            "manifests stay: {manifests:?}"
        );
        for name in iceberg.iter().filter(|name| name.contains("/m-")) {
            let entries = inflate_manifest(&objects[name]);
            let text = String::from_utf8_lossy(&entries);
            let named =
                text.split("memory://store/").skip(1).filter_map(|rest| rest.split_once("/records.parquet"));
            assert!(
                named.map(|(path, _)| path).all(|path| live.contains(path)),
                "static metadata names a dead file"
            );
        }
        let old = judge
            .truth
            .live()
            .first()
            .map(|chunk| judge.appended_at[usize::try_from(chunk.last_transid).unwrap() - 1]);
        assert!(
            live.len() == 1
                || self.now().saturating_sub(old.unwrap()).saturating_sub(4 * GRACE) < judge.age_max,
            "old rows stay"
        );
    }
}

/// A process that has only stalled may be told to try again, and nothing worse.
fn expect_passing(gate: &Gate, error: &Error) {
    assert!(gate.is_hit() || error.is_transient(), "an error without a cause: {error}");
}

pub(super) fn sealer(site: &Site, gate: &Gate, number: usize) {
    let store = site.bucket.store_behind(gate);
    let mut running = None;
    while let Some(start) = gate.begin() {
        let pins = if number == 0 { site.pins() } else { "" };
        running.take_if(|(known, _)| start == Start::Cold || *known != pins);
        let (_, sealer) = running.get_or_insert_with(|| (pins, site.sealer(site.plan(number, pins), &store)));
        sealer.step().err().inspect(|error| expect_passing(gate, error));
        let position =
            site.log.position(&format!("sealer-{number}")).unwrap().map_or(0, rtrans::TransId::get);
        assert!(
            position <= site.bucket.judge().sealed(),
            "the log may drop records that the store does not have"
        );
    }
}

pub(super) fn keeper(site: &Site, gate: &Gate, _: usize) {
    let store = site.bucket.store_behind(gate);
    let mut running = None;
    while let Some(start) = gate.begin() {
        running.take_if(|_| start == Start::Cold);
        running
            .get_or_insert_with(|| site.keeper(&store))
            .step()
            .err()
            .inspect(|error| expect_passing(gate, error));
    }
}

pub(super) fn compactor(site: &Site, gate: &Gate, _: usize) {
    let store = site.bucket.store_behind(gate);
    // Half of the runs leave the merging to the keepers.
    while gate.begin().is_some() {
        if !site.is_calm() && site.seed % 4 < 2 {
            let compacted = compact(&site.plan(0, ""), &store, 9000, &mut drop);
            compacted.err().inspect(|error| expect_passing(gate, error));
        }
    }
}

pub(super) fn eraser(site: &Site, gate: &Gate, _: usize) {
    let store = site.bucket.store_behind(gate);
    let mut dice = Random::new(site.seed);
    while gate.begin().is_some() {
        let sealed = site.bucket.judge().sealed();
        if sealed == 0 || site.is_calm() {
            continue;
        }
        // Young rows are the ones that are being merged.
        let records = BTreeSet::from([1 + dice.below(sealed), sealed - dice.below(sealed.min(4))]);
        site.bucket.judge().asked.extend(&records);
        match site.keeper(&store).erase(&Vec::from_iter(records.clone())) {
            Ok(_) => {
                let mut judge = site.bucket.judge();
                judge.erased.extend(records);
                judge.count("erasures");
            }
            Err(error) => expect_passing(gate, &error),
        }
    }
}

/// A query that is shorter than the grace never fails. A longer one may fail, and is never wrong.
pub(super) fn query(site: &Site, gate: &Gate, _: usize) {
    let store = site.bucket.store_behind(gate);
    let mut tables = SealedTables::of(&store);
    let mut dice = Random::new(site.seed);
    while gate.begin().is_some() {
        let began = site.now();
        let (sealed, erased) = {
            let judge = site.bucket.judge();
            (judge.sealed(), judge.erased.clone())
        };
        let end = began + if dice.below(30) == 0 { 4 * GRACE } else { Duration::ZERO };
        let files = tables.look().and_then(|table| {
            while site.now() < end && !site.is_calm() && gate.begin().is_some() {}
            table.chunks().iter().map(|chunk| store.read_file(chunk, FILE)).collect::<Result<Vec<_>, _>>()
        });
        let mut judge = site.bucket.judge();
        match files {
            Ok(files) => {
                judge.expect_rows(
                    &files.into_iter().flat_map(records_in).collect::<Vec<_>>(),
                    sealed,
                    &erased,
                    site.now(),
                );
                judge.count("queries");
            }
            Err(_) if gate.is_hit() => {}
            Err(error) => {
                assert!(site.now().saturating_sub(began) >= GRACE, "a short query fails: {error}");
                judge.count("long queries that failed");
            }
        }
    }
}

pub(super) fn follower(site: &Site, gate: &Gate, _: usize) {
    let sim = SimDisk::new(site.seed);
    let files = Arc::new(Files { objects: Arc::clone(&site.bucket.objects), is_calm: true });
    let mut start = gate.begin();
    while start.is_some() {
        let (runtime, manager) = open_manager(&sim, &files);
        let chain = ManifestChain::of(&site.bucket.store_behind(gate));
        let mut follower = Follower::new(&manager, following(), Some(chain), None);
        loop {
            let known = site.bucket.judge().truth.next_sequence();
            let rounds = runtime.block_on(async {
                for id in follower.round(&mut Deaf).await? {
                    // Its files may be gone by now, and the hold would try again until the next round.
                    while manager.get_chunk(id).is_none() && manager.status(id).unwrap().last_error.is_none()
                    {
                        drop(tokio::time::timeout(Duration::from_millis(20), manager.chunk_ready(id)).await);
                    }
                }
                follower.round(&mut Deaf).await
            });
            assert!(rounds.is_ok() || gate.is_hit(), "a follower fails without a cause: {rounds:?}");
            let mut judge = site.bucket.judge();
            if judge.truth.next_sequence() == known && !gate.is_hit() {
                expect_no_overlap(&manager);
                let live: BTreeSet<String> =
                    judge.truth.live().iter().map(|chunk| chunk.chunk.clone()).collect();
                assert_eq!(
                    manager.list_chunks().iter().map(hex).collect::<BTreeSet<_>>(),
                    live,
                    "a hold equals the live chunks"
                );
                judge.count("equal holds");
            }
            drop(judge);
            start = gate.begin();
            if start != Some(Start::Warm) || rounds.is_err() {
                break;
            }
        }
        drop(follower);
        sim.kill();
    }
}

/// Returns the entries of a stored Iceberg manifest. Its one block lies between two sync markers, after two numbers.
fn inflate_manifest(file: &[u8]) -> Vec<u8> {
    let (file, marker) = file.split_last_chunk::<16>().unwrap();
    let block = &file[file.windows(16).position(|window| window == marker).unwrap() + 16..];
    let deflated = block.splitn(3, |byte| *byte < 0x80).nth(2).unwrap();
    let mut entries = Vec::new();
    std::io::copy(&mut flate2::read::DeflateDecoder::new(deflated), &mut entries).unwrap();
    entries
}
