//! The sealer of an output: takes one step at a time, and begins again after a failure.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::locked;
use rtrans::{Reader, TransId};
use sealer::{Error, Plan, Sealer, Shape, Source, Step};

use crate::crash::unless_crashed;
use crate::log::stream_log::Opened;
use crate::output::{Event, Output, Sealing, Tables, unsealed_bytes};

/// The pause before a failed sealer begins again. It doubles with each further failure.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// What a pin counts for each byte of a chunk, whose records are many times as long, and for the chunk's requests.
const PIN_COST: u64 = 64;
const PIN_BYTES_PER_CHUNK: u64 = 4 << 20;

/// When the next step is worth taking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// At once: a chunk was sealed, and there may be another.
    Now,
    /// When the log has changed, or some time has passed.
    Soon,
    /// After this pause.
    After(Duration),
}

impl Turn {
    pub(crate) fn earlier(self, other: Turn) -> Turn {
        match (self, other) {
            (Turn::Now, _) | (_, Turn::Now) => Turn::Now,
            (Turn::After(one), Turn::After(other)) => Turn::After(one.min(other)),
            (Turn::Soon, turn) | (turn, Turn::Soon) => turn,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Running {
    sealer: Option<Started>,
    last_pause: Option<Duration>,
    /// The first of the unplaced records that were last reported.
    unplaced: Option<TransId>,
}

/// A sealer, and what it was started with.
#[derive(Debug)]
struct Started {
    sealer: Sealer,
    tables: Arc<Tables>,
    opened: Weak<Opened>,
    sealing: Sealing,
    /// Whether its last step has succeeded.
    has_stepped: bool,
}

impl Output {
    /// Seals the next chunk, if one is due and the dataset is sealed here.
    ///
    /// # Errors
    /// Those of [`Sealer::step`]. After any error the call can be repeated.
    pub fn seal(&self) -> Result<Option<Step>, Error> {
        let mut running = locked(&self.sealer);
        let sealing = self.settings().sealing;
        if sealing == Sealing::Elsewhere {
            *running = Running::default();
            return Ok(None);
        }
        let Running { sealer, unplaced, .. } = &mut *running;
        self.source().expect_current()?;
        let (tables, log) = self.tables()?;
        let opened = self.log.last_opened().as_ref().map(Arc::downgrade).unwrap_or_default();
        sealer.take_if(|old| {
            !Arc::ptr_eq(&old.tables, &tables) || !old.opened.ptr_eq(&opened) || old.sealing != sealing
        });
        let started = match sealer {
            Some(started) => started,
            none => none.insert(self.start(tables, sealing)?),
        };
        let mut step = None;
        if !started.has_stepped || started.sealer.wants_step() {
            let plan = &started.tables.plan;
            let sealed = log.consumer_status(&plan.consumer)?.and_then(|sealer| sealer.position);
            let bytes = unsealed_bytes(plan, &log, sealed);
            locked(&self.seen).work.get_or_insert((self.now(), bytes));
            let rewritten = (!started.has_stepped).then(|| rewritten_bytes(&started.tables, &log));
            if let Some(rewritten) = rewritten {
                locked(&self.seen)
                    .work
                    .iter_mut()
                    .for_each(|(_, all)| *all = rewritten.saturating_add(bytes));
            }
            started.has_stepped = false;
            self.source().expect_may_seal()?;
            step = Some(started.sealer.step()?);
            started.has_stepped = true;
            if rewritten > Some(0) {
                // Nothing else tells a quiet table of its pin. After a failure, the next look at it finds that.
                drop(started.tables.live.refresh(&log));
            }
        }
        let source = self.settings().source;
        match &step {
            Some(Step::Sealed(chunk)) => {
                self.wake_keeper();
                source.report(Event::Sealed(chunk, started.sealer.rejected()));
                if let Some(untaken) = started.sealer.untaken() {
                    source.report(Event::Untaken(untaken));
                }
            }
            Some(Step::Overtaken) => source.report(Event::Overtaken),
            _ => {
                let misfits = started.sealer.unplaced();
                if let Some(misfits) = misfits.filter(|misfits| Some(misfits.first) != *unplaced) {
                    source.report(Event::Unplaced(misfits));
                }
                *unplaced = misfits.map(|misfits| misfits.first);
            }
        }
        locked(&self.seen).note_step(step.as_ref(), started.sealer.rejected(), self.now());
        Ok(step)
    }

    /// Seals all records that may be sealed, however few and young they are.
    pub(crate) fn seal_now(&self) -> Result<(), Error> {
        self.seal()?;
        self.settings().source.expect_may_seal()?;
        locked(&self.sealer).sealer.iter_mut().try_for_each(|started| started.sealer.seal_now().map(drop))
    }

    /// Does work on the log and the store that a running sealer would be in the way of. It begins anew afterwards.
    pub(crate) fn without_sealer<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut running = locked(&self.sealer);
        *running = Running::default();
        work()
    }

    fn start(&self, tables: Arc<Tables>, sealing: Sealing) -> Result<Started, Error> {
        let plan = Plan::clone(&tables.plan);
        let writer = plan.needs_writer().then(|| self.log.writer()).transpose()?;
        let opened = self.log.opened()?;
        let source = writer.map_or_else(|| Source::Reader(opened.reader.clone()), Source::Writer);
        let mut sealer =
            Sealer::open_on(plan, source, &tables.store, &self.log.clock)?.with_scratch(&self.scratch);
        let source = self.settings().source;
        if sealing != Sealing::Forced {
            sealer = sealer.questioning_first_chunk();
        }
        if source.is_store_trusted() {
            sealer = sealer.trusting_store();
        }
        if let Some(guard) = source.pin_guard() {
            sealer = sealer.guarding_pins(guard);
        }
        source.report(Event::Began(&tables.plan));
        Ok(Started { sealer, tables, opened: Arc::downgrade(&opened), sealing, has_stepped: false })
    }

    /// Returns when the records that its sealer has seen are old enough for a chunk.
    pub(crate) fn due_in(&self) -> Option<Duration> {
        locked(&self.sealer).sealer.as_ref()?.sealer.due_in()
    }

    /// Notes that the sealer has work, so that a store that hangs before its step is reported too.
    pub(crate) fn note_work(&self) {
        locked(&self.seen).work.get_or_insert((self.now(), 0));
    }

    /// Seals if `prepare` succeeds, deals with a failure, and returns when to do it again.
    pub(crate) fn take_turn(&self, prepare: impl FnOnce() -> Result<(), Error>) -> Turn {
        // Somebody may have mended the plan, as the message of the failure advised.
        if self.sealer_failure().is_some() {
            drop(self.read_plan());
        }
        let prepared = unless_crashed(prepare);
        let may_pass = prepared.as_ref().is_err_and(Error::is_transient);
        let error = match prepared.and_then(|()| unless_crashed(|| self.seal())) {
            Ok(step) => {
                locked(&self.sealer).last_pause = None;
                return if matches!(step, Some(Step::Sealed(_) | Step::Overtaken)) {
                    Turn::Now
                } else {
                    Turn::Soon
                };
            }
            Err(error) => error,
        };
        let (source, mut running) = (self.settings().source, locked(&self.sealer));
        if may_pass || running.sealer.as_ref().is_some_and(|started| started.sealer.may_pass(&error)) {
            let before = locked(&self.seen).retrying.replace(error.clone());
            if before.is_none_or(|before| before.to_string() != error.to_string()) {
                source.report(Event::Retrying(&error));
            }
            return Turn::After(Duration::from_secs(1));
        }
        let pause = running.last_pause.map_or(PAUSE, |last| (2 * last).min(PAUSE_MAX));
        *running = Running { last_pause: Some(pause), ..Running::default() };
        source.report(Event::Failed(&error, pause));
        let mut seen = locked(&self.seen);
        (seen.sealer_failure, seen.work, seen.retrying) = (Some(error), None, None);
        Turn::After(pause)
    }
}

/// Estimates the records that a sealer's first step makes again, because the table lacks a pin of the plan. That may
/// take hours, which is no sign of a sealer that is stuck.
fn rewritten_bytes(Tables { plan, live, .. }: &Tables, log: &Reader) -> u64 {
    let pins = plan.pins();
    if pins.is_empty() || live.refresh(log).is_err() {
        return 0;
    }
    let lacks_pin = |shape: &Shape| pins.iter().any(|pin| !shape.pins().contains(pin));
    let table =
        live.outlook(log).map(|outlook| outlook.dataset).filter(|table| table.shape().is_some_and(lacks_pin));
    table.map_or(0, |table| {
        table.sealed_bytes().saturating_mul(PIN_COST) + PIN_BYTES_PER_CHUNK * table.chunks().len() as u64
    })
}
