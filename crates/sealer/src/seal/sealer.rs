//! `Sealer`: the loop that flushes the final records of a log into chunks, and publishes each chunk exactly once.
//!
//! A record is *final* once the plan's finality rule allows it to be sealed. Under the rule `mark`, the log's writer
//! *finalizes* records, after which they cannot be rolled back. A *timeline note* is an object in the store that
//! identifies the log from which a chunk was sealed.
//!
//! Each step does the following:
//!
//! 1. It reads the store's new manifests, and finds where the log continues after them ([`ResumePoint`]).
//! 2. It scans the log for the end of the next chunk ([`BoundaryFinder`]).
//! 3. It builds the chunk, uploads the files, and writes the manifest. That conditional put is the commit point.
//! 4. It commits its consumer position in the log.

use std::sync::Arc;
use std::time::Duration;

use chunk_store::{
    Error, Halt, Manifest, ManifestChain, Origin, Role, Store, Summary, is_given_up, open_consumer,
    record_digest,
};
use host::{Clock, unix_ms};
use rtrans::{Consumer, Likeness, Log, Moment, Place, Reader, Record, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::removed::unless_removed;
use crate::files::scratch::Scratch;
use crate::plan::{Finality, Plan, Retain};
use crate::rows::tables::schemas;
use crate::rows::unmapped_values::UnmappedValues;
use crate::rows::validation::Misfits;
use crate::seal::boundary_finder::BoundaryFinder;
use crate::seal::chunk_builder::{ChunkBase, ChunkBuilder, EncodedChunk};
use crate::seal::next_chunk::NextChunkBuilder;
use crate::seal::pinning::{PinGuard, apply_pins};
use crate::seal::publishing::{Draft, RACES_MAX};
use crate::seal::resume_point::{ResumePoint, check_compatibility};
use crate::sharing::{SealedChunk, SharedChain, Sharing};

/// The longest wait for a record. It is short, because nothing wakes the sealer when records are finalized or reach
/// the plan's age limit.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// How often a sealer with unsealed records polls the store although no chunk is due.
const POLL_INTERVAL: Duration = Duration::from_mins(1);

/// The most attempts at a step while the log keeps being rolled back.
const ROLLBACKS_MAX: usize = 8;

/// The log that is sealed.
#[derive(Clone, Debug)]
pub enum Source {
    /// This process writes the log. The sealer can read the finalization mark, finalize records, and trim the log.
    Writer(Log),
    /// Another process writes the log, or none does.
    Reader(Reader),
}

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Step {
    /// A chunk was sealed, by this sealer or by another one that built the same bytes.
    Sealed(Box<Manifest>),
    /// Another sealer published a different chunk first. This one continues after it.
    Overtaken,
    /// There are not enough final records for a chunk yet.
    Waiting {
        /// The number of final records that are waiting.
        records: u64,
    },
}

/// Seals a log into chunks.
///
/// A step that a crash interrupts is repeated from its beginning. That is safe because object names depend only on
/// their content, each manifest is written once, and the position in the log is committed only afterwards.
///
/// The methods wait for the log and the store, and block the thread.
#[derive(Debug)]
pub struct Sealer {
    plan: Plan,
    source: Source,
    reader: Reader,
    consumer: Consumer,
    chain: ManifestChain,
    sharing: Sharing,
    clock: Clock,
    /// `None` until the first step.
    field_ids: Option<FieldIds>,
    /// The scan for the end of the next chunk, kept between steps so that it reads only new records.
    finder: Option<BoundaryFinder>,
    /// The next chunk, if a background thread is already building it.
    next_chunk: Option<NextChunkBuilder>,
    /// The timeline notes of the last chunk, which identify the log that it was sealed from.
    origin: Origin,
    /// The point in the log's history at which the step began. The step is valid only for records that were not
    /// rolled back since.
    step_start: Moment,
    /// Where the log continues after the last sealed record; `None` while the log does not reach that far.
    resume: Option<ResumePoint>,
    /// The resume point that the consumer's position in the log was last moved to.
    committed_resume: Option<ResumePoint>,
    /// When a step last found nothing to seal, on the monotonic clock.
    last_idle_step_at: Option<Duration>,
    /// Whether the store still has to be checked before the first chunk is written.
    must_check_store: bool,
    /// See [`Sealer::questioning_first_chunk`].
    validates_first_chunk: bool,
    pin_guard: Option<Arc<dyn PinGuard>>,
    scratch: Scratch,
    /// The last record to seal, if the log is treated as complete.
    end: Option<TransId>,
    /// The first record that must not be sealed yet.
    limit: Option<TransId>,
    /// The records that the last chunk rejected.
    rejected: Option<Misfits>,
    /// The values in the last chunk's records that matched no column.
    unmapped: Option<UnmappedValues>,
}

impl Sealer {
    /// Returns a sealer from a log into the plan's store. It registers as a consumer of the log, under the plan's
    /// consumer name. From now on the log keeps all records that are not sealed.
    ///
    /// # Errors
    /// [`Error::Plan`] when the plan needs the log's writer and `source` is a reader; [`Error::Log`] with
    /// [`rtrans::Error::Locked`] while another sealer of this log runs; [`Error::Store`].
    pub fn open(plan: Plan, source: Source) -> Result<Sealer, Error> {
        let store = Store::open(&plan.store)?;
        Sealer::open_on(plan, source, &store, &Clock::system())
    }

    /// Like [`Sealer::open`], with a store that is already open, and a clock.
    pub fn open_on(plan: Plan, source: Source, store: &Store, clock: &Clock) -> Result<Sealer, Error> {
        let reader = match &source {
            Source::Writer(log) => log.reader().clone(),
            Source::Reader(reader) => {
                let key = if plan.finality == Finality::Mark { "finality" } else { "retain" };
                if plan.needs_writer() {
                    return Err(Error::plan(key, "requires the process that writes the log"));
                }
                reader.clone()
            }
        };
        if plan.cut.age.is_some() && reader.parameters().format_version == 1 {
            return Err(Error::plan("cut.age", "a format 1 log stores no timestamps"));
        }

        let consumer = open_consumer(&reader, &plan.consumer, Role::Sealer)?;
        let chain = ManifestChain::of(store);
        Ok(Sealer {
            plan,
            source,
            step_start: reader.moment(),
            reader,
            consumer,
            chain,
            sharing: Sharing::default(),
            clock: clock.clone(),
            field_ids: None,
            finder: None,
            next_chunk: None,
            origin: Origin::default(),
            resume: None,
            committed_resume: None,
            last_idle_step_at: None,
            must_check_store: true,
            validates_first_chunk: false,
            pin_guard: None,
            scratch: Scratch::default(),
            end: None,
            limit: None,
            rejected: None,
            unmapped: None,
        })
    }

    /// Skips the check of the store before the first chunk. For a store that was checked before.
    #[must_use]
    pub fn trusting_store(mut self) -> Sealer {
        self.must_check_store = false;
        self
    }

    /// Reserves memory from `scratch`. A large file of a table with an inferred schema spills to its disk.
    #[must_use]
    pub fn with_scratch(mut self, scratch: &Scratch) -> Sealer {
        self.scratch = scratch.clone();
        self
    }

    /// Shares its chunks with the other users of `shared`, and learns of their manifests there instead of polling the
    /// store.
    #[must_use]
    pub fn sharing(mut self, shared: &SharedChain) -> Sealer {
        self.sharing = Sharing::new(shared);
        self
    }

    /// Consults `guard` before each chunk that a pin (a type override) rewrites.
    #[must_use]
    pub fn guarding_pins(mut self, guard: Arc<dyn PinGuard>) -> Sealer {
        self.pin_guard = Some(guard);
        self
    }

    /// Validates the first chunk of a dataset before it is sealed, because sealing cannot be undone. If most of its
    /// records would be rejected, or if all timestamps of a column lie in 1970, the step fails with
    /// [`Error::FirstChunk`].
    #[must_use]
    pub fn questioning_first_chunk(mut self) -> Sealer {
        self.validates_first_chunk = true;
        self
    }

    /// Treats the log as complete with its current last record: seals the last block too, and does not wait for a full
    /// chunk. With the finality `mark`, records after the mark still wait.
    #[must_use]
    pub fn to_end(mut self) -> Sealer {
        self.end = self.reader.last_id();
        self
    }

    /// Holds back the records from `first` on until the next call, for example because they are not replicated yet.
    /// `None` holds back none.
    pub fn hold_back_from(&mut self, first: Option<TransId>) {
        self.limit = first;
        if let Some(finder) = &mut self.finder {
            finder.limit = first;
        }
    }

    /// Like [`Sealer::seal_all`], but does not wait for a full chunk. Later steps follow the plan's limits again.
    ///
    /// # Errors
    /// Those of [`Sealer::step`].
    pub fn seal_now(&mut self) -> Result<Vec<Manifest>, Error> {
        self.reader.refresh()?;
        let previous_end = std::mem::replace(&mut self.end, self.reader.last_id());
        self.finder = None;
        let sealed = self.seal_all();
        self.end = previous_end;
        self.finder = None;
        sealed
    }

    /// Returns the records that the last sealed chunk rejected. They are in its `_rejected.parquet`.
    pub fn rejected(&self) -> Option<&Misfits> {
        self.rejected.as_ref()
    }

    /// Returns the values of the last sealed chunk's records that matched no column, if any. Only the log has them.
    pub fn unmapped(&self) -> Option<&UnmappedValues> {
        self.unmapped.as_ref()
    }

    /// Returns the unsealed records that have no block number. If no record has one, nothing is ever sealed.
    pub fn unplaced(&self) -> Option<&Misfits> {
        self.finder.as_ref()?.unplaced.as_ref()
    }

    /// Returns the sealed chunks, as far as this sealer has read them.
    pub fn chain(&self) -> &ManifestChain {
        &self.chain
    }

    /// Seals the next chunk, if there is one.
    ///
    /// # Errors
    /// [`Error::Halted`] when an operator has to intervene; [`Error::StoreRefused`] before the first chunk; errors of
    /// the store and the log. The step can be retried after any error.
    pub fn step(&mut self) -> Result<Step, Error> {
        for _ in 1..ROLLBACKS_MAX {
            match self.try_step() {
                // The step may have read records from both sides of the rollback, so its error is meaningless.
                Err(Error::Halted(_) | Error::Log(_)) if self.was_rolled_back() => self.finder = None,
                step => return step,
            }
        }
        self.try_step()
    }

    /// Returns whether a step may have something to do. This reads only the log, and not the store, so it can be called
    /// after every append.
    pub fn is_due(&mut self) -> bool {
        let valid_finder =
            self.finder.take().filter(|finder| finder.can_continue(finder.first, &self.reader));
        let Some(mut finder) = valid_finder.filter(|_| !self.was_rolled_back()) else { return true };
        let chunk_end = self
            .finalization_mark()
            .and_then(|mark| finder.find_end(&self.plan, &self.reader, mark, &self.clock));
        // An error counts as due: the step will hit it again, and report it.
        self.finder = chunk_end.is_ok().then_some(finder);
        !matches!(chunk_end, Ok(None))
    }

    /// Returns the last record that the log's writer has finalized, if the plan's finality is `mark`.
    fn finalization_mark(&self) -> Result<Option<TransId>, Error> {
        Ok(match (&self.source, self.plan.finality) {
            (Source::Writer(log), Finality::Mark) => log.finalized()?,
            _ => None,
        })
    }

    /// Returns whether the log was rolled back since the last step began.
    fn was_rolled_back(&self) -> bool {
        // Every rollback affects the highest possible id.
        let any_id = TransId::new(u64::MAX).unwrap_or(TransId::FIRST);
        matches!(self.reader.expect_kept(any_id, self.step_start), Err(rtrans::Error::RolledBack { .. }))
    }

    fn try_step(&mut self) -> Result<Step, Error> {
        let is_current = self.sharing.begin(&mut self.chain);
        let step = self.seal_next(is_current);
        // Create the finder for the next chunk now. Without one, `is_due` would request another step only to find
        // that no chunk is due. If the resume point cannot be found, that step reports the error.
        if matches!(step, Ok(Step::Sealed(_)))
            && self.sharing.is_enabled()
            && self.find_resume_point().is_ok()
        {
            self.finder = self.resume.map(|resume| self.new_finder(resume));
        }
        self.sharing.finish(&self.chain, step.is_ok());
        step
    }

    fn new_finder(&self, resume: ResumePoint) -> BoundaryFinder {
        let mut finder = BoundaryFinder::new(&self.plan, &ChunkBase::of(&self.chain, resume));
        finder.end = self.end;
        finder.limit = self.limit;
        // A writer finalizes records before it builds their chunk, so the finder has to validate each of them.
        finder.may_skip = matches!(self.source, Source::Reader(_));
        finder
    }

    /// Seals the next chunk if it is due. `is_current` means that the chain needs no refresh.
    fn seal_next(&mut self, is_current: bool) -> Result<Step, Error> {
        let next_chunk = self.next_chunk.take();
        if !is_current {
            self.chain.refresh()?;
        }
        self.catch_up()?;
        // Without a resume point, another machine has sealed more than this log contains.
        let Some(resume) = self.resume else { return Ok(Step::Waiting { records: 0 }) };

        let mut field_ids = self.field_ids.clone().unwrap_or_default();
        let base = ChunkBase::of(&self.chain, resume);
        let first = base.next();
        let mark = self.finalization_mark()?;
        self.reader.refresh()?;
        let is_reader = matches!(self.source, Source::Reader(_));
        let valid_finder = self.finder.take().filter(|finder| finder.can_continue(first, &self.reader));
        let mut finder = valid_finder.unwrap_or_else(|| self.new_finder(resume));
        let chunk_end = finder.find_end(&self.plan, &self.reader, mark, &self.clock)?;
        let Some(last) = chunk_end else {
            let records = finder.sealable.records;
            self.finder = Some(finder);
            self.last_idle_step_at = Some(self.clock.monotonic());
            return Ok(Step::Waiting { records });
        };

        field_ids.begin_shape(&self.chain, &self.plan).map_err(|error| unless_removed(&self.chain, error))?;
        let mut validated_chunk = None;
        if self.chain.last().is_none() {
            if self.validates_first_chunk && field_ids.stored_shape.is_none() {
                let mut previewed_ids = field_ids.clone();
                previewed_ids.preview_columns(&self.chain, &self.plan)?;
                // This build writes nothing to the store.
                let encoded = self.builder(&previewed_ids).build(&base, last)?;
                if let Some(what) = encoded.validation.doubt() {
                    let has_invalid_json =
                        encoded.validation.misfits.is_some_and(|misfits| misfits.has_invalid_json);
                    return Err(Error::FirstChunk { what, has_invalid_json });
                }
                validated_chunk = Some((previewed_ids.tables, encoded));
            }
            if self.must_check_store {
                self.chain.store().check()?;
                self.must_check_store = false;
            }
        }

        if let Source::Writer(log) = &self.source
            && log.parameters().format_version > 1
        {
            // Finalized records cannot be rolled back, so the log can no longer diverge from the chunk.
            log.finalize(last)?;
        }

        field_ids.add_columns(&self.chain, |types| schemas(&self.plan, types))?;
        let prebuilt = match validated_chunk {
            // Only a reader can reuse the validated chunk: a writer's records could change until it finalized them.
            Some((tables, encoded)) if is_reader && tables == field_ids.tables => Some(encoded),
            _ => next_chunk.and_then(|next_chunk| next_chunk.take(&field_ids, &self.reader, &base, last)),
        };
        let encoded = match prebuilt {
            Some(encoded) => encoded,
            None => self.builder(&field_ids).build(&base, last)?,
        };

        // Build the next chunk during this upload. A writer cannot, because it has to finalize the records first.
        if is_reader && !self.is_store_local() {
            let builder = self.builder(&field_ids);
            self.next_chunk = NextChunkBuilder::start(
                builder,
                &encoded,
                finder.sealable,
                resume,
                self.step_start,
                &self.clock,
            );
        }
        self.field_ids = Some(field_ids);
        self.publish(encoded, resume)
    }

    fn builder<'a>(&'a self, field_ids: &'a FieldIds) -> ChunkBuilder<'a> {
        ChunkBuilder { plan: &self.plan, field_ids, log: &self.reader, scratch: &self.scratch }
    }

    /// Returns whether the store is a directory, where requests are free and fast.
    fn is_store_local(&self) -> bool {
        self.chain.store().url().starts_with("file:")
    }

    /// Seals chunks until the next one would have to wait for records, and returns their manifests.
    ///
    /// # Errors
    /// Those of [`Sealer::step`].
    pub fn seal_all(&mut self) -> Result<Vec<Manifest>, Error> {
        let mut sealed = Vec::new();
        loop {
            match self.step()? {
                Step::Sealed(manifest) => sealed.push(*manifest),
                Step::Overtaken => {}
                Step::Waiting { .. } => return Ok(sealed),
            }
        }
    }

    /// Returns the time until the waiting records reach the plan's age limit. `None` if no record waits, or the plan
    /// has no such limit.
    pub fn due_in(&self) -> Option<Duration> {
        self.plan.cut.due_in(&self.finder.as_ref()?.sealable, self.clock.wall())
    }

    /// Waits until another step may find more to seal: until a new record arrives, or one second at most.
    ///
    /// # Errors
    /// [`Error::Log`].
    pub fn wait(&self) -> Result<(), Error> {
        let next = self.reader.next_id();
        let timeout = self.due_in().unwrap_or(WAIT_MAX).clamp(Duration::from_millis(1), WAIT_MAX);
        match self.reader.follow(next).next_within(timeout) {
            // The next step reports these, with their consequence for sealing.
            Ok(_) | Err(rtrans::Error::RolledBack { .. } | rtrans::Error::Trimmed { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Seals chunks until `is_over` returns a value, `report` fails, or an operator has to intervene.
    ///
    /// `report` gets the result of every step, including transient errors. The step is retried after such an error, and
    /// also when another machine has sealed a blockchain reorganisation that this log does not contain yet. `is_over`
    /// is called after every step, and a wait between two steps takes one second at most.
    ///
    /// # Errors
    /// Those of [`Sealer::step`] that are not transient, and those of `report`.
    pub fn keep_sealing<T, E: From<Error>>(
        &mut self,
        mut report: impl FnMut(&Sealer, &Result<Step, Error>) -> Result<(), E>,
        mut is_over: impl FnMut() -> Option<T>,
    ) -> Result<T, E> {
        loop {
            let step = match self.step_or_skip() {
                Err(error) if !self.may_pass(&error) => return Err(error.into()),
                step => step,
            };
            report(self, &step)?;
            if !matches!(step, Ok(Step::Sealed(_) | Step::Overtaken)) {
                self.wait()?;
            }
            if let Some(outcome) = is_over() {
                return Ok(outcome);
            }
        }
    }

    /// Runs a step, unless no chunk is due and the step would cost a request to a bucket.
    fn step_or_skip(&mut self) -> Result<Step, Error> {
        if self.is_store_local() || self.wants_step() {
            return self.step();
        }
        Ok(Step::Waiting { records: self.finder.as_ref().map_or(0, |finder| finder.sealable.records) })
    }

    /// Like [`Sealer::is_due`], and also true once a minute while records wait, because another machine may have
    /// sealed them. With a [`SharedChain`], this polling happens only after the shared chain was invalidated.
    pub fn wants_step(&mut self) -> bool {
        let has_polled_recently = self
            .last_idle_step_at
            .is_some_and(|step_time| self.clock.monotonic().saturating_sub(step_time) < POLL_INTERVAL);
        let should_poll = !has_polled_recently && !self.sharing.is_current();
        self.is_due()
            || (should_poll && self.finder.as_ref().is_some_and(|finder| finder.sealable.records > 0))
    }

    /// Returns whether a step that failed with this error may succeed on a retry, without an operator's intervention.
    pub fn may_pass(&self, error: &Error) -> bool {
        error.is_transient() || self.is_on_fork(error)
    }

    /// Returns whether the error means that the log is on another fork of the blockchain: the log lacks the last sealed
    /// record, and its next block has another parent than the last sealed block.
    fn is_on_fork(&self, error: &Error) -> bool {
        let Error::Halted(Halt::ParentDiffers { expected, .. }) = error else { return false };
        let last_sealed_hash = self.chain.head().and_then(|head| head.last_hash.as_ref());
        self.resume.is_some_and(|resume| resume.is_by_block) && last_sealed_hash == Some(expected)
    }

    /// Moves the position in the log to the end of the chain. The first call also validates the plan and applies its
    /// pins.
    fn catch_up(&mut self) -> Result<(), Error> {
        self.reader.refresh()?;
        self.step_start = self.reader.moment();
        if self.field_ids.is_none() {
            let field_ids = FieldIds::checked(&self.chain)?;
            // Rejects an unsuitable plan now, and not only when a chunk is full.
            field_ids
                .clone()
                .preview_columns(&self.chain, &self.plan)
                .map_err(|error| unless_removed(&self.chain, error))?;
            // Pins are applied only once, so that two sealers with different pins do not undo each other's forever.
            apply_pins(&self.plan, &mut self.chain, &self.scratch, &self.clock, self.pin_guard.as_deref())
                .map_err(|error| unless_removed(&self.chain, error))?;
            self.field_ids = Some(field_ids);
        }
        self.find_resume_point()
    }

    /// Finds where the log continues after the chain, and commits that position in the log if it changed.
    fn find_resume_point(&mut self) -> Result<(), Error> {
        // A rollback moves the stored position back, which an open consumer notices only when it reads.
        let position = self.reader.consumer_status(&self.plan.consumer)?.and_then(|status| status.position);
        if position < self.consumer.position() {
            self.consumer.reset(position)?;
        }

        self.resume =
            check_compatibility(&self.plan, &mut self.chain, &mut self.origin, &self.reader, position)?;
        if self.committed_resume != self.resume {
            self.finder = None;
            // An empty store sets no position, even if the log begins late.
            self.commit_position(
                self.chain.head().and(self.resume).and_then(|resume| resume.in_log.previous()),
            )?;
            self.committed_resume = self.resume;
        }
        Ok(())
    }

    /// Commits the position in the log, and trims the sealed records if the plan says so.
    fn commit_position(&mut self, last_sealed: Option<TransId>) -> Result<(), Error> {
        let Some(last) = last_sealed else { return Ok(()) };
        let previous_position = self.consumer.position();
        // If the log was rolled back, the id now belongs to an unsealed record, which must not be trimmed. So check
        // for a rollback both before and after the commit.
        self.reader.expect_kept(last, self.step_start)?;
        if previous_position < Some(last) {
            self.consumer.commit(last)?;
            if let Err(rtrans::Error::RolledBack { after }) = self.reader.expect_kept(last, self.step_start) {
                self.consumer.reset(previous_position.min(after))?;
                return Err(rtrans::Error::RolledBack { after }.into());
            }
        }

        if let (Source::Writer(log), Retain::Unsealed) = (&self.source, self.plan.retain) {
            let other_consumers =
                log.consumers()?.into_iter().filter(|consumer| consumer.name != self.plan.consumer);
            let slowest = other_consumers.map(|consumer| TransId::after(consumer.position)).min();
            let first_kept = slowest.map_or(last.next(), |slowest| slowest.min(last.next()));
            log.trim_before(first_kept)?;
        }
        Ok(())
    }

    /// Publishes a chunk, and then commits the position in the log.
    fn publish(&mut self, encoded: EncodedChunk, resume: ResumePoint) -> Result<Step, Error> {
        let EncodedChunk { manifest, last, files, prefix, validation, .. } = encoded;
        let append_time = |id| self.reader.peek(id).and_then(|record| record.appended_at);
        let append_ms = |id| unix_ms(append_time(id).unwrap_or_else(|| self.clock.wall()));
        // Retention needs the chunk's latest append time. Recovered records keep their original time, so time can go
        // backwards where a timeline begins. Therefore the last record before each such start counts too.
        let timeline_starts = self.reader.timelines();
        let starts_in_chunk =
            timeline_starts.iter().filter(|start| resume.in_log < start.id && start.id <= last.id);
        let latest_ms = starts_in_chunk
            .filter_map(|start| append_time(start.id.previous()?))
            .map(unix_ms)
            .fold(append_ms(last.id), u64::max);
        let appended_ms = [append_ms(resume.in_log), latest_ms];

        let mut draft = Draft::new(manifest, files, Some(Summary { appended_ms, ..Summary::default() }))
            .with_prefix(prefix);
        let origin = self.commit(&mut draft, last, resume)?;
        let is_ours = origin.is_some();
        self.rejected = validation.misfits.filter(|_| is_ours);
        self.unmapped = Some(validation.unmapped).filter(|unmapped| is_ours && !unmapped.is_empty());
        let Some(origin) = origin else {
            // If the log does not match that chunk, the next step reports it.
            let _reported_later = self.find_resume_point();
            return Ok(Step::Overtaken);
        };

        if self.sharing.is_enabled() {
            // Share before the position is committed, because that commit makes live tables look for the chunk.
            self.share(&draft, &origin)?;
        }
        // The previous chunk's timeline note is obsolete now, and harmless if its deletion fails.
        let _not_deleted = std::mem::replace(&mut self.origin, origin).forget(self.chain.store());
        self.commit_position(Some(last.id))?;
        Ok(Step::Sealed(Box::new(draft.manifest)))
    }

    /// Shares a published chunk, so that nothing in this process has to read its manifest, timeline note or schema.
    fn share(&mut self, draft: &Draft, origin: &Origin) -> Result<(), Error> {
        let chunk = SealedChunk {
            id: draft.manifest.chunk.clone(),
            origin: origin.clone(),
            stored_shape: draft.stored_shape()?,
        };
        if let Some(field_ids) = &mut self.field_ids {
            field_ids.remember_shape(&self.chain, &chunk.id, chunk.stored_shape.as_ref());
        }
        self.sharing.share(&self.chain, Some(chunk));
        Ok(())
    }

    /// Uploads a chunk and writes its manifest, which is the commit point. Retries if a compaction or a new epoch has
    /// taken the manifest's sequence number. Returns the chunk's origin, or `None` if another sealer or a pin came
    /// first.
    fn commit(
        &mut self,
        draft: &mut Draft,
        last: Place,
        resume: ResumePoint,
    ) -> Result<Option<Origin>, Error> {
        // The chunk stays valid as long as the last sealed chunk and the table's schema file do not change.
        let predecessor_of = |chain: &ManifestChain| {
            let files = chain.last_live().into_iter().flat_map(|chunk| &chunk.files);
            let schema_digests =
                files.filter(|(name, _)| !name.ends_with(".parquet")).map(|(_, file)| file.blake3.clone());
            (chain.head().map(|head| head.chunk.clone()), schema_digests.collect::<Vec<_>>())
        };
        let predecessor = predecessor_of(&self.chain);

        for _ in 0..RACES_MAX {
            if predecessor_of(&self.chain) != predecessor {
                break;
            }
            if !draft.write_files(&self.plan, &mut self.chain)? {
                continue;
            }
            self.ensure_log_has_chunk(&draft.manifest, last, resume)?;
            // Blocks that are linked by parent hashes identify their history themselves, and need no timeline note.
            let origin = match self.plan.parent {
                Some(_) => Origin::default(),
                None => self.origin.note(self.chain.store(), &draft.manifest, &self.reader, last)?,
            };
            if draft.publish(&mut self.chain)? {
                return Ok(Some(origin));
            }
        }
        Ok(None)
    }

    /// Checks, just before the commit point, that the log still contains the records of the chunk.
    fn ensure_log_has_chunk(
        &self,
        manifest: &Manifest,
        last: Place,
        resume: ResumePoint,
    ) -> Result<(), Error> {
        self.reader.expect_kept(last.id, self.step_start)?;
        let id = last.id;
        let likeness = self.reader.look(last)?;
        let digest = |record: Record| record_digest(resume.to_store(id), record.type_no, &record.bytes);
        let read_result = self.reader.read(id);
        // An unreadable record is no error if an operator has accepted its loss, or its id was skipped.
        if !matches!(read_result, Ok(Some(_)))
            && likeness == Likeness::Same
            && is_given_up(&self.reader, id..=id)
        {
            return Ok(());
        }
        match read_result?.map(digest) {
            Some(digest) if likeness == Likeness::Same && digest == manifest.last_record => Ok(()),
            _ => Err(Halt::LogDiffers { sealed: id, last: self.reader.last() }.into()),
        }
    }
}
