//! Tests when a stream's health conditions appear and clear, using a manual clock. The tests run the steps of the
//! background tasks themselves, and check each timeout just before and exactly at its deadline.

use std::assert_matches;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use chunk_store::{Created, Place};
use host::sim::{ManualClock, SimDisk};
use rtrans::{Options, Threads, TypeNo};
use sealer::{Plan, Store};

use super::*;
use crate::condition::ConditionKind;
use crate::output::{NextStep, OutputEvent};

const MOMENT: Duration = Duration::from_millis(1);

/// A store that counts its requests, and can be made to reject writes.
#[derive(Debug)]
struct Bucket {
    objects: Store,
    requests: Mutex<u64>,
    /// Set while writes fail. The value says whether the error is transient.
    write_error: Mutex<Option<bool>>,
}

impl Bucket {
    fn count_request(&self) -> &dyn Place {
        *locked(&self.requests) += 1;
        self.objects.place()
    }

    fn check_write(&self) -> Result<&dyn Place, sealer::Error> {
        match *locked(&self.write_error) {
            Some(is_transient) => Err(sealer::Error::Store { what: "no writes".to_owned(), is_transient }),
            None => Ok(self.count_request()),
        }
    }
}

impl Place for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), sealer::Error> {
        self.check_write()?.put(name, bytes)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, sealer::Error> {
        self.check_write()?.put_new(name, bytes)
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, sealer::Error> {
        self.count_request().get(name, bytes_max)
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, sealer::Error> {
        self.count_request().list(directory, after)
    }

    fn remove(&self, name: &str) -> Result<(), sealer::Error> {
        self.check_write()?.remove(name)
    }
}

/// The plan of a dataset whose chunks have ten records.
#[derive(Debug)]
struct TenEach(Arc<Bucket>);

impl PlanSource for TenEach {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        Plan::parse(
            "dataset = 'd'\nstore = 'file:///nowhere'\nnumbering = 'one-per-block'\nfinality = { lag = 0 }\n\
             cut = { records = 10 }\ntable = [{ file = 't.parquet', columns = [{ name = 'n', type = 'i64' }] }]",
        )
    }

    fn store(&self, _: &Plan) -> Result<Store, sealer::Error> {
        Ok(Store::of("memory://bucket", Arc::clone(&self.0) as Arc<dyn Place>))
    }

    fn is_store_trusted(&self) -> bool {
        true
    }

    fn report(&self, _: OutputEvent<'_>) {}
}

/// The plan of a table with an inferred schema, whose store this process owns, as a named stream has it.
#[derive(Debug)]
struct Inferred {
    bucket: Arc<Bucket>,
    seal_after: &'static str,
}

impl PlanSource for Inferred {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        Plan::parse(&format!(
            "dataset = 'd'\nstore = 'file:///nowhere'\nnumbering = 'one-per-block'\nfinality = {{ lag = 0 }}\n\
             cut = {{ age = '{}' }}\ntable = [{{ file = 't.parquet', columns = 'auto' }}]",
            self.seal_after
        ))
    }

    fn store(&self, _: &Plan) -> Result<Store, sealer::Error> {
        Ok(Store::of("memory://bucket", Arc::clone(&self.bucket) as Arc<dyn Place>))
    }

    fn is_store_trusted(&self) -> bool {
        true
    }

    fn owns_store(&self) -> bool {
        true
    }

    fn report(&self, _: OutputEvent<'_>) {}
}

struct World {
    time: ManualClock,
    bucket: Arc<Bucket>,
    stream: Stream,
}

impl World {
    fn new(sealing: SealingMode) -> World {
        let time = ManualClock::new(UNIX_EPOCH + Duration::from_hours(1));
        let disk = SimDisk::new(1).disk();
        drop(
            Log::open_on(&disk, &time.clock(), Options { threads: Threads::None, ..Options::default() })
                .unwrap(),
        );
        let objects = Store::on_disk("memory://objects", &SimDisk::new(2).disk()).unwrap();
        let bucket = Arc::new(Bucket { objects, requests: Mutex::new(0), write_error: Mutex::new(None) });
        let stream = Stream::new(LogLocation::Simulated(disk), &Scratch::in_memory(1 << 20), &time.clock());
        stream.log().writer().unwrap();
        let world = World { time, bucket, stream };
        world.seal(sealing);
        world.after(Duration::ZERO);
        world
    }

    fn with_inferred_schema(seal_after: &'static str) -> World {
        let world = World::new(SealingMode::External);
        let source = Inferred { bucket: Arc::clone(&world.bucket), seal_after };
        world.configure(Arc::new(source), SealingMode::Local);
        world
    }

    fn seal(&self, sealing: SealingMode) {
        self.configure(Arc::new(TenEach(Arc::clone(&self.bucket))), sealing);
    }

    fn configure(&self, source: Arc<dyn PlanSource>, sealing: SealingMode) {
        let outputs = vec![OutputSettings { name: "d".to_owned(), source, sealing }];
        self.stream.configure(SingleLogConfig { outputs, ..SingleLogConfig::default() });
    }

    fn output(&self) -> Arc<Output> {
        self.stream.outputs().pop().unwrap()
    }

    fn append(&self, count: usize, record: &str) {
        for _ in 0..count {
            self.stream.log().writer().unwrap().append(TypeNo(0), record.as_bytes()).unwrap();
        }
    }

    /// Advances the clock, runs one step of each task, and returns the conditions.
    fn after(&self, time: Duration) -> Vec<ConditionKind> {
        self.time.advance(time);
        self.output().run_sealer_step(|| Ok(()));
        self.output().poll_catching_panic();
        self.stream.check_log_catching_panic();
        self.stream.health().iter().map(|condition| condition.kind).collect()
    }

    /// Checks that the conditions change after exactly this long, counted from the next steps.
    #[track_caller]
    fn assert_change(&self, from: &[ConditionKind], time: Duration, to: &[ConditionKind]) {
        assert_eq!(self.after(Duration::ZERO), from);
        assert_eq!(self.after(time.saturating_sub(MOMENT)), from, "it has come early");
        assert_eq!(self.after(MOMENT), to);
    }

    /// Appends a record, runs the tasks after `time`, and returns how many rows are encoded, in chunks and in the head.
    fn encoded_after_append(&self, time: Duration) -> u64 {
        self.append(1, FITTING);
        self.after(time);
        self.output().table_status().unwrap().dataset.rows("t")
    }

    fn requests(&self) -> u64 {
        *locked(&self.bucket.requests)
    }
}

const FITTING: &str = r#"{"n":1}"#;

#[test]
fn a_sealer_whose_writes_fail_is_stuck_after_eight_seconds_and_until_one_succeeds() {
    let world = World::new(SealingMode::Local);
    *locked(&world.bucket.write_error) = Some(true);
    world.append(10, FITTING);
    world.assert_change(&[], Duration::from_secs(8), &[ConditionKind::SealerStuck]);
    assert_eq!(world.output().snapshot().unwrap().rows("t"), 10);
    *locked(&world.bucket.write_error) = None;
    assert_eq!(world.after(Duration::ZERO), []);
    assert_eq!(world.stream.backlogs()[0].records, 0);
}

#[test]
fn a_sealer_that_has_failed_for_good_pauses_twice_as_long_each_time_up_to_a_minute() {
    let world = World::new(SealingMode::Local);
    *locked(&world.bucket.write_error) = Some(false);
    world.append(10, FITTING);
    for seconds in [5, 10, 20, 40, 60, 60] {
        assert_eq!(world.output().run_sealer_step(|| Ok(())), NextStep::After(Duration::from_secs(seconds)));
    }
    assert_eq!(world.after(Duration::ZERO), [ConditionKind::SealerFailing]);
    *locked(&world.bucket.write_error) = None;
    assert_eq!(world.after(Duration::ZERO), []);
}

#[test]
fn a_bucket_without_a_due_chunk_is_polled_every_ten_minutes_and_every_minute_under_queries() {
    let world = World::new(SealingMode::Local);
    for (is_queried, every) in [(false, Duration::from_mins(10)), (true, Duration::from_mins(1))] {
        let before = world.requests();
        world.append(4, FITTING);
        if is_queried {
            world.output().snapshot().unwrap();
        }
        world.time.advance(every.saturating_sub(MOMENT));
        world.output().poll_catching_panic();
        assert_eq!(world.requests(), before);
        world.time.advance(MOMENT);
        world.output().poll_catching_panic();
        assert!(world.requests() > before);
    }
}

#[test]
fn unsealed_records_are_encoded_ahead_only_for_ten_minutes_after_a_query() {
    let world = World::with_inferred_schema("15m");
    assert_eq!(world.encoded_after_append(Duration::ZERO), 0);
    assert_eq!(world.output().snapshot().unwrap().rows("t"), 1);
    assert_eq!(world.encoded_after_append(Duration::from_mins(10).saturating_sub(MOMENT)), 2);
    assert_eq!(world.encoded_after_append(MOMENT), 2);
    assert_eq!(world.output().snapshot().unwrap().rows("t"), 3);
}

#[test]
fn unsealed_records_are_encoded_without_a_query_if_they_will_not_be_sealed_soon() {
    assert_eq!(World::with_inferred_schema("16m").encoded_after_append(Duration::ZERO), 1);
    for is_transient in [true, false] {
        let world = World::with_inferred_schema("1m");
        *locked(&world.bucket.write_error) = Some(is_transient);
        assert_eq!(world.encoded_after_append(Duration::ZERO), 0);
        assert_eq!(world.encoded_after_append(Duration::from_mins(1)), 2);
    }
}

#[test]
fn a_chunk_that_nobody_seals_is_a_pile_after_eight_seconds_and_fewer_records_are_none() {
    let world = World::new(SealingMode::External);
    world.append(9, FITTING);
    world.assert_change(&[], Duration::from_secs(30), &[]);
    world.append(1, FITTING);
    world.assert_change(&[], Duration::from_secs(8), &[ConditionKind::RecordsUnsealed]);
    world.seal(SealingMode::Local);
    assert_eq!(world.after(Duration::ZERO), []);
}

#[test]
fn a_rejected_record_is_a_condition_for_ten_minutes_without_a_query() {
    let world = World::new(SealingMode::Local);
    world.append(9, FITTING);
    world.append(1, r#"{"n":{"was":"a number"}}"#);
    world.assert_change(&[ConditionKind::RecordsRejected], Duration::from_mins(10), &[]);
}

#[test]
fn a_consumer_that_stands_still_is_stuck_after_five_minutes_and_a_relay_after_ten_seconds() {
    for (role, time, kind) in [
        (Role::Follower, Duration::from_mins(5), ConditionKind::ConsumerStuck),
        (Role::Relay, Duration::from_secs(10), ConditionKind::RelayStuck),
    ] {
        let world = World::new(SealingMode::Local);
        let log = world.stream.reader().unwrap();
        register(&log, "still", role).unwrap();
        world.assert_change(&[], 2 * time, &[]);
        world.append(1, FITTING);
        world.assert_change(&[], time, &[kind]);
        log.consumer("still").unwrap().commit(log.last().unwrap()).unwrap();
        assert_eq!(world.after(Duration::ZERO), []);
    }
}

#[test]
fn a_consumer_that_keeps_records_beyond_their_age_is_stuck_after_ten_seconds_and_is_named() {
    let world = World::new(SealingMode::Local);
    world.stream.override_log_retention(vec![LogRetention::parse("1s").unwrap()]).unwrap();
    register(&world.stream.reader().unwrap(), "mailer", Role::Follower).unwrap();
    world.append(10, FITTING);
    world.assert_change(&[], Duration::from_secs(10), &[ConditionKind::ConsumerStuck]);
    assert_eq!(world.stream.health()[0].consumer.as_deref(), Some("mailer"));
}

/// A plan that gets a pin, and then a record, in the middle of the sealer's first step.
#[derive(Debug)]
struct PinnedDuringStep {
    unpinned: Inferred,
    log: Log,
    is_pinned: Mutex<bool>,
}

impl PlanSource for PinnedDuringStep {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        let mut plan = self.unpinned.plan()?;
        if *locked(&self.is_pinned) {
            plan.tables[0].columns = sealer::Columns::Auto {
                pins: vec![sealer::Pin::new("n", "text").unwrap()],
                past_drops: Vec::new(),
            };
        }
        plan.cut.records = Some(1);
        Ok(plan)
    }

    fn revision(&self) -> u64 {
        u64::from(*locked(&self.is_pinned))
    }

    fn ensure_writable(&self) -> Result<(), sealer::Error> {
        if !std::mem::replace(&mut *locked(&self.is_pinned), true) {
            self.log.append(TypeNo(0), FITTING.as_bytes())?;
        }
        Ok(())
    }

    fn store(&self, plan: &Plan) -> Result<Store, sealer::Error> {
        self.unpinned.store(plan)
    }

    fn is_store_trusted(&self) -> bool {
        true
    }

    fn report(&self, _: OutputEvent<'_>) {}
}

#[test]
fn a_record_that_follows_a_change_of_the_plan_is_not_sealed_with_the_old_plan() {
    let world = World::new(SealingMode::External);
    let source = PinnedDuringStep {
        unpinned: Inferred { bucket: Arc::clone(&world.bucket), seal_after: "1h" },
        log: world.stream.log().writer().unwrap(),
        is_pinned: Mutex::new(false),
    };
    world.configure(Arc::new(source), SealingMode::Local);
    assert_matches!(world.output().seal(), Ok(Some(sealer::Step::Waiting { .. })));
    assert_matches!(world.output().seal(), Ok(Some(sealer::Step::Sealed(_))));
    assert_eq!(world.output().snapshot().unwrap().shape().unwrap().pins().len(), 1);
}
