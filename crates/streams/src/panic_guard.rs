//! Converts a panic in a background step into an error. Otherwise a step that always panics would look healthy.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs one iteration of background work on a store, such as sealing. A panic prints its message as usual, and becomes
/// a non-transient store error.
///
/// # Errors
/// The errors of `step`, or its panic.
pub fn catch_panic<T, E: From<sealer::Error>>(step: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(step)).unwrap_or_else(|_| {
        let message =
            "a task has crashed because of a bug in Loghold; see the server's output for the location"
                .to_owned();
        Err(sealer::Error::Store { what: message, is_transient: false }.into())
    })
}

/// Runs one iteration of a background task that records its own failures. Returns an error only if `step` panics.
pub(crate) fn panic_error_of(step: impl FnOnce()) -> Option<crate::Error> {
    catch_unwind(AssertUnwindSafe(step)).err().map(|_| crate::Error::Interrupted)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, SystemTime};

    use host::sim::SimDisk;
    use host::{Clock, TimeSource};
    use sealer::{Error, Plan, Scratch, Store};

    use crate::{
        ConditionKind, LogLocation, LogRetention, Output, OutputEvent, OutputSettings, PlanSource,
        SealingMode, SingleLogConfig, Stream,
    };

    #[derive(Debug)]
    struct Crashing;

    impl PlanSource for Crashing {
        fn plan(&self) -> Result<Plan, Error> {
            Plan::parse(
                "dataset = 'a'\nstore = 'file:///nowhere'\n[[table]]\nfile = 'a.parquet'\ncolumns = 'auto'\n[upkeep]",
            )
        }

        fn store(&self, _: &Plan) -> Result<Store, Error> {
            panic!("a bug")
        }

        fn report(&self, _: OutputEvent<'_>) {}
    }

    fn conditions_after<T>(step: fn(&Output) -> T) -> Vec<ConditionKind> {
        let disk = SimDisk::new(1).disk();
        let clock = Clock::system();
        drop(rtrans::Log::open_on(&disk, &clock, rtrans::Options::default()).unwrap());
        let scratch = Scratch::on_disk(SimDisk::new(2).disk(), 1 << 20).unwrap();
        let stream = Stream::new(LogLocation::Simulated(disk), &scratch, &clock);
        let output =
            OutputSettings { name: "a".to_owned(), source: Arc::new(Crashing), sealing: SealingMode::Local };
        stream.configure(SingleLogConfig { outputs: vec![output], ..SingleLogConfig::default() });
        step(&stream.outputs()[0]);
        let crashes =
            stream.health().into_iter().filter(|condition| condition.message.contains("has crashed"));
        crashes.map(|condition| condition.kind).collect()
    }

    #[derive(Debug, Default)]
    struct CrashingClock(AtomicBool);

    impl TimeSource for CrashingClock {
        fn monotonic(&self) -> Duration {
            assert!(!self.0.load(Ordering::Relaxed), "a bug");
            Duration::ZERO
        }

        fn wall(&self) -> SystemTime {
            SystemTime::UNIX_EPOCH + self.monotonic()
        }
    }

    #[test]
    fn work_on_a_log_that_crashes_is_a_condition_until_it_succeeds() {
        let trim: fn(&Stream) = Stream::apply_log_retention;
        for (step, kind) in [
            (trim, ConditionKind::LogNotTrimmed),
            (Stream::check_log_catching_panic, ConditionKind::LogFailed),
        ] {
            let disk = SimDisk::new(1).disk();
            let time = Arc::new(CrashingClock::default());
            drop(rtrans::Log::open_on(&disk, &Clock::system(), rtrans::Options::default()).unwrap());
            let scratch = Scratch::on_disk(SimDisk::new(2).disk(), 1 << 20).unwrap();
            let clock = Clock::custom(Arc::<CrashingClock>::clone(&time));
            let stream = Stream::new(LogLocation::Simulated(disk), &scratch, &clock);
            stream.configure(SingleLogConfig {
                retention: vec![LogRetention::parse("1d").unwrap()],
                ..SingleLogConfig::default()
            });
            let kinds = || stream.health().iter().map(|condition| condition.kind).collect::<Vec<_>>();
            time.0.store(true, Ordering::Relaxed);
            step(&stream);
            time.0.store(false, Ordering::Relaxed);
            assert_eq!(kinds(), [kind]);
            step(&stream);
            assert_eq!(kinds(), []);
        }
    }

    #[test]
    fn a_step_that_crashes_is_a_condition() {
        assert_eq!(conditions_after(Output::run_maintenance_step), [ConditionKind::MaintenanceFailing]);
        assert_eq!(
            conditions_after(|output| output.run_sealer_step(|| Ok(()))),
            [ConditionKind::SealerFailing]
        );
        assert_eq!(conditions_after(Output::poll_catching_panic), [ConditionKind::TableFailing]);
    }
}
