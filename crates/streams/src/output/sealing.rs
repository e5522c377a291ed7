//! Drives the sealer of an output one step at a time, and restarts it with exponential backoff after a failure.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::locked;
use rtrans::{Reader, TransId};
use sealer::{Error, Plan, Sealer, Shape, Source, Step};

use crate::log::stream_log::OpenLog;
use crate::output::status::PendingChunk;
use crate::output::{Output, OutputEvent, SealingMode, Tables, unsealed_bytes};
use crate::panic_guard::catch_panic;

/// The initial backoff before a failed sealer restarts. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_mins(1);

/// The estimated work, in bytes, per byte of a chunk that a pin (a type override) rewrites. It is high because the
/// decoded records are many times as large as the compressed chunk.
const PIN_COST: u64 = 64;
/// The estimated work for the store requests of each rewritten chunk, expressed in bytes.
const PIN_BYTES_PER_CHUNK: u64 = 4 << 20;

/// When a background task should run its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// Run the next step immediately: a chunk was sealed, and another may be due.
    Now,
    /// Run the next step when the task is woken, for example by a change of the log, or at its regular interval.
    WhenWoken,
    /// Run the next step after this delay.
    After(Duration),
}

impl NextStep {
    pub(crate) fn earlier(self, other: NextStep) -> NextStep {
        match (self, other) {
            (NextStep::Now, _) | (_, NextStep::Now) => NextStep::Now,
            (NextStep::After(delay), NextStep::After(other)) => NextStep::After(delay.min(other)),
            (NextStep::WhenWoken, next) | (next, NextStep::WhenWoken) => next,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct SealerState {
    sealer: Option<RunningSealer>,
    last_backoff: Option<Duration>,
    /// The first of the consecutive records that were last reported as unplaced (they have no block number).
    unplaced: Option<TransId>,
}

/// A running sealer, with the inputs whose change requires a restart.
#[derive(Debug)]
struct RunningSealer {
    sealer: Sealer,
    tables: Arc<Tables>,
    opened: Weak<OpenLog>,
    sealing: SealingMode,
    /// Whether the sealer's last step succeeded.
    has_stepped: bool,
}

impl Output {
    /// Seals the next chunk, if one is due and this process seals the dataset.
    ///
    /// # Errors
    /// Those of [`Sealer::step`]. The call can be retried after any error.
    pub fn seal(&self) -> Result<Option<Step>, Error> {
        let mut state = locked(&self.sealer);
        let sealing = self.settings().sealing;
        if sealing == SealingMode::External {
            *state = SealerState::default();
            return Ok(None);
        }

        let SealerState { sealer, unplaced, .. } = &mut *state;
        self.source().ensure_current()?;
        // The end of the log is read before the plan. A record that was appended after a change of the plan, such as the
        // declaration of its columns, is then never sealed with the plan from before.
        let end = self.log.opened()?.reader.next_id();
        let (tables, log) = self.tables()?;

        let opened = self.log.last_opened().as_ref().map_or_default(Arc::downgrade);
        sealer.take_if(|old| {
            !Arc::ptr_eq(&old.tables, &tables) || !old.opened.ptr_eq(&opened) || old.sealing != sealing
        });
        let started = match sealer {
            Some(started) => started,
            none => none.insert(self.start_sealer(tables, sealing)?),
        };
        started
            .sealer
            .hold_back_from(Some(self.log.first_unreplicated().map_or(end, |first| first.min(end))));

        let mut step = None;
        if !started.has_stepped || started.sealer.wants_step() {
            let plan = &started.tables.plan;
            let sealed = log.consumer_status(&plan.consumer)?.and_then(|sealer| sealer.position);
            let bytes = unsealed_bytes(plan, &log, sealed);
            locked(&self.status).pending_chunk.get_or_insert(PendingChunk { since: self.now(), bytes });
            let mut rewritten = 0;
            if !started.has_stepped {
                rewritten = rewritten_bytes(&started.tables, &log);
                if let Some(pending) = &mut locked(&self.status).pending_chunk {
                    pending.bytes = rewritten.saturating_add(bytes);
                }
            }
            started.has_stepped = false;
            self.source().ensure_writable()?;
            step = Some(started.sealer.step()?);
            started.has_stepped = true;
            if rewritten > 0 {
                // The sealer has rewritten chunks for a pin (a type override). Refresh the cached manifests now, or
                // queries on an idle table would keep reading the old chunks. If this fails, the next poll of the store
                // reports the error.
                drop(started.tables.live.refresh(&log));
            }
        }

        let source = self.settings().source;
        match &step {
            Some(Step::Sealed(chunk)) => {
                self.wake_keeper();
                source.report(OutputEvent::Sealed(chunk, started.sealer.rejected()));
                if let Some(unmapped) = started.sealer.unmapped() {
                    source.report(OutputEvent::UnmappedValues(unmapped));
                }
            }
            Some(Step::Overtaken) => source.report(OutputEvent::LostRace),
            _ => {
                let misfits = started.sealer.unplaced();
                if let Some(misfits) = misfits
                    && Some(misfits.first) != *unplaced
                {
                    source.report(OutputEvent::Unplaced(misfits));
                }
                *unplaced = misfits.map(|misfits| misfits.first);
            }
        }

        locked(&self.status).record_step(step.as_ref(), started.sealer.rejected(), self.now());
        Ok(step)
    }

    /// Seals all sealable records now, regardless of the size and age thresholds for a chunk.
    pub(crate) fn seal_now(&self) -> Result<(), Error> {
        self.source().replicate()?;
        self.seal()?;
        self.settings().source.ensure_writable()?;
        if let Some(started) = &mut locked(&self.sealer).sealer {
            started.sealer.seal_now()?;
        }
        Ok(())
    }

    /// Stops the sealer, and runs `work` while holding the sealer lock. The sealer restarts at its next step.
    /// `work` may change the store.
    pub(crate) fn without_sealer<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut state = locked(&self.sealer);
        *state = SealerState::default();
        let result = work();
        if let Some(shared) = locked(&self.tables).as_ref().and_then(|tables| tables.shared.as_ref()) {
            shared.invalidate();
        }
        result
    }

    fn start_sealer(&self, tables: Arc<Tables>, sealing: SealingMode) -> Result<RunningSealer, Error> {
        let plan = Plan::clone(&tables.plan);
        let writer = if plan.needs_writer() { Some(self.log.writer()?) } else { None };
        let opened = self.log.opened()?;
        let source = match writer {
            Some(writer) => Source::Writer(writer),
            None => Source::Reader(opened.reader.clone()),
        };
        let mut sealer =
            Sealer::open_on(plan, source, &tables.store, &self.log.clock)?.with_scratch(&self.scratch);
        let source = self.settings().source;
        if sealing != SealingMode::Forced {
            sealer = sealer.questioning_first_chunk();
        }
        if source.is_store_trusted() {
            sealer = sealer.trusting_store();
        }
        if let Some(shared) = &tables.shared {
            sealer = sealer.sharing(shared);
        }
        if let Some(guard) = source.pin_guard() {
            sealer = sealer.guarding_pins(guard);
        }
        source.report(OutputEvent::Started(&tables.plan));
        Ok(RunningSealer { sealer, tables, opened: Arc::downgrade(&opened), sealing, has_stepped: false })
    }

    /// Returns the time until the records that the sealer has seen are old enough to be sealed.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        locked(&self.sealer).sealer.as_ref()?.sealer.due_in()
    }

    /// Marks a chunk as due before the sealer's step begins, so that the health check also reports a store that hangs
    /// while the step is being prepared.
    pub(crate) fn mark_pending(&self) {
        locked(&self.status).pending_chunk.get_or_insert(PendingChunk { since: self.now(), bytes: 0 });
    }

    /// Runs `prepare` and then one sealer step, and returns when to run the next step. A transient failure is retried
    /// after a second. Any other failure restarts the sealer with exponential backoff.
    pub(crate) fn run_sealer_step(&self, prepare: impl FnOnce() -> Result<(), Error>) -> NextStep {
        // Reread the plan after a sealer failure, because the user may have corrected it in the meantime.
        if self.sealer_failure().is_some() {
            drop(self.read_plan());
        }

        let prepared = catch_panic(prepare);
        let is_transient = prepared.as_ref().is_err_and(Error::is_transient);
        let error = match prepared.and_then(|()| catch_panic(|| self.seal())) {
            Ok(step) => {
                locked(&self.sealer).last_backoff = None;
                return if matches!(step, Some(Step::Sealed(_) | Step::Overtaken)) {
                    NextStep::Now
                } else {
                    NextStep::WhenWoken
                };
            }
            Err(error) => error,
        };

        let source = self.settings().source;
        let mut state = locked(&self.sealer);
        if is_transient || state.sealer.as_ref().is_some_and(|started| started.sealer.may_pass(&error)) {
            let previous = locked(&self.status).retrying.replace(error.clone());
            if previous.is_none_or(|previous| previous.to_string() != error.to_string()) {
                source.report(OutputEvent::Retrying(&error));
            }
            return NextStep::After(Duration::from_secs(1));
        }

        let backoff = state.last_backoff.map_or(BACKOFF_MIN, |last| (2 * last).min(BACKOFF_MAX));
        *state = SealerState { last_backoff: Some(backoff), ..SealerState::default() };
        source.report(OutputEvent::Failed(&error, backoff));
        let mut status = locked(&self.status);
        status.sealer_failure = Some(error);
        status.pending_chunk = None;
        status.retrying = None;
        NextStep::After(backoff)
    }
}

/// Estimates the bytes that the sealer's first step must rewrite because the table lacks a pin of the plan. A rewrite
/// may take hours, and must not be reported as a stuck sealer.
fn rewritten_bytes(Tables { plan, live, .. }: &Tables, log: &Reader) -> u64 {
    let pins = plan.pins();
    if pins.is_empty() || live.refresh(log).is_err() {
        return 0;
    }
    let lacks_pin = |schema: &Shape| pins.iter().any(|pin| !schema.has_pin(pin));
    let Some(table_status) = live.table_status(log) else { return 0 };
    let table = table_status.dataset;
    if !table.shape().is_some_and(lacks_pin) {
        return 0;
    }
    table.sealed_bytes().saturating_mul(PIN_COST) + PIN_BYTES_PER_CHUNK * table.shared_chunks().len() as u64
}
