//! `LiveTables`: the sealed chunks of a dataset and the unsealed records of its log, as one set of tables. Queries
//! get their snapshots here.
//!
//! A cached [`View`] has the chunks, and the head of unsealed records that follows them. A snapshot only extends the
//! head. The view is rebuilt when the store is refreshed, or when the log no longer continues it.

use std::sync::{Arc, Mutex};

use chunk_store::{Error, Halt, ManifestChain, Origin, Store, record_digest};
use host::{Clock, locked};
use rtrans::{Moment, Place, Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::scratch::Scratch;
use crate::iceberg::dataset::{Dataset, SealedTables};
use crate::plan::Plan;
use crate::read::head::{Head, HeadContext, Part};
use crate::rows::validation::Misfits;
use crate::seal::boundary_finder::{BoundaryFinder, has_record};
use crate::seal::chunk_builder::ChunkBase;
use crate::seal::resume_point::ResumePoint;
use crate::sharing::{SharedChain, Sharing};

/// The most attempts at a snapshot while its records keep being sealed and trimmed, or rolled back.
const RACES_MAX: usize = 16;

/// The most merges in one call of [`LiveTables::tend`].
const MERGES_MAX: usize = 64;

/// The tables of one log and its store. Each record is in them exactly once: in a chunk, or in the *head*, which has
/// the unsealed records as small Parquet files (*parts*).
///
/// A snapshot needs the newest records of the log, but not the newest chunks, because every chain that the log still
/// continues gives the same rows. So the store is read only by [`LiveTables::refresh`], and when the log has changed
/// other than by appends.
///
/// All calls must pass a reader of the same log. They block the thread.
#[derive(Debug)]
pub struct LiveTables {
    plan: Arc<Plan>,
    scratch: Scratch,
    clock: Clock,
    /// Locked during requests to the store. Lock order: `store_state` before `view`.
    store_state: Mutex<StoreState>,
    /// Locked while records are encoded, so that waiting queries share the work.
    view: Mutex<Option<View>>,
}

/// The status of a dataset: how far it is sealed, and which problems its unsealed records have.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TableStatus {
    /// The sealed chunks, and the unsealed records as far as they were read.
    pub dataset: Dataset,
    /// The first record of the log that is not sealed.
    pub first_unsealed: Option<TransId>,
    /// The newest unsealed records that fit no table.
    pub misfits: Option<Misfits>,
    /// Why a sealer stops within the unsealed records.
    pub halt: Option<Halt>,
}

/// The cached state of the store.
#[derive(Debug)]
struct StoreState {
    tables: SealedTables,
    origin: Origin,
    sharing: Sharing,
}

/// A manifest chain together with the log that was verified to continue it.
#[derive(Debug)]
struct View {
    /// The dataset without the head.
    sealed: Dataset,
    /// `None` while the log is behind the store: it lacks some sealed records, and has no later ones.
    head: Option<Head>,
    /// The scan of [`LiveTables::is_due`], kept between calls.
    finder: Option<BoundaryFinder>,
    /// The point in the log's history at which the log was compared with the chain. It reveals later rollbacks.
    compared_at: Moment,
    /// The log's next id at that time.
    next_log_id: TransId,
    /// The last sealed record and its digest, which reveal a rollback by a program that keeps no timelines.
    last_sealed: Option<(Place, String)>,
}

impl LiveTables {
    /// Returns the tables of a plan. Nothing is read yet.
    pub fn new(plan: Plan, store: &Store, scratch: &Scratch, clock: &Clock) -> LiveTables {
        LiveTables {
            plan: Arc::new(plan),
            scratch: scratch.clone(),
            clock: clock.clone(),
            store_state: Mutex::new(StoreState {
                tables: SealedTables::of(store),
                origin: Origin::default(),
                sharing: Sharing::default(),
            }),
            view: Mutex::default(),
        }
    }

    /// Learns of new chunks from the other users of `shared`, and tells them what a refresh finds in the store.
    #[must_use]
    pub fn sharing(self, shared: &SharedChain) -> LiveTables {
        locked(&self.store_state).sharing = Sharing::new(shared);
        self
    }

    /// Returns the tables with every record that was readable in the log when the call began. A record at which a
    /// sealer would halt appears among the rejected records.
    ///
    /// # Errors
    /// [`Error::Halted`] when the log does not continue the store; [`Error::Damaged`]; errors of the store and
    /// the log.
    pub fn snapshot(&self, log: &Reader) -> Result<Dataset, Error> {
        log.refresh()?;
        let end_id = log.next_id();
        let mut last_halt = None;
        for _ in 0..RACES_MAX {
            let mut view = locked(&self.view);
            if let Some(valid_view) = View::if_valid(&mut view, log) {
                let grow_result = self.grow(valid_view, log, end_id);
                match (grow_result, View::if_valid(&mut view, log)) {
                    (Ok(()), Some(valid_view)) => return Ok(valid_view.dataset(&self.clock)),
                    // A sealer may have published and trimmed these records, so read the store and retry.
                    (Err(error @ Error::Halted(_)), Some(_)) => last_halt = Some(error),
                    (Err(error), Some(_)) => return Err(error),
                    // The view became invalid, so the records may be from both sides of a rollback.
                    (_, None) => {}
                }
            }
            drop(view);
            self.refresh(log)?;
        }

        let what = "reading the unsealed records: the log kept being trimmed or rolled back".to_owned();
        Err(last_halt.unwrap_or(Error::Store { what, is_transient: true }))
    }

    /// Extends the head with the records before `end_id`, and merges parts if there are too many.
    fn grow(&self, valid_view: &mut View, log: &Reader, end_id: TransId) -> Result<(), Error> {
        // After a rollback the log may end earlier than it did.
        let Some((head, last)) = valid_view.head.as_mut().zip(end_id.min(log.next_id()).previous()) else {
            return Ok(());
        };
        while head.next() <= last {
            head.grow(log, last, &self.scratch)?;
        }

        if let Some(run) = head.to_merge_inline()
            && let Ok(Some(merged)) = head.context.merge(log, &run, &self.scratch)
        {
            head.replace(&run, merged);
        }
        Ok(())
    }

    /// Reads what is new in the store, and checks that the log continues it.
    ///
    /// # Errors
    /// Those of [`LiveTables::snapshot`]. If only the store has failed, snapshots continue with the cached chunks.
    pub fn refresh(&self, log: &Reader) -> Result<(), Error> {
        self.update(&mut locked(&self.store_state), log, true)
    }

    /// Like [`LiveTables::refresh`], but takes the new manifests from the [`SharedChain`] if it can. So it notices
    /// neither other writers nor damage.
    ///
    /// # Errors
    /// Those of [`LiveTables::refresh`].
    pub fn catch_up(&self, log: &Reader) -> Result<(), Error> {
        self.update(&mut locked(&self.store_state), log, false)
    }

    /// Returns the manifests as of the last refresh.
    pub fn chain(&self) -> ManifestChain {
        locked(&self.store_state).tables.chain.clone()
    }

    fn update(&self, state: &mut StoreState, log: &Reader, must_poll: bool) -> Result<(), Error> {
        let is_current = state.sharing.begin(&mut state.tables.chain);
        let result = self.rebuild_view(state, log, must_poll || !is_current);
        state.sharing.finish(&state.tables.chain, result.is_ok());
        result
    }

    /// Replaces the view with one for the current chain. Reads the store's new manifests first if `should_poll`.
    fn rebuild_view(&self, state: &mut StoreState, log: &Reader, should_poll: bool) -> Result<(), Error> {
        // Retry a mismatch between log and chain if either has changed during the comparison.
        let mut races = 0;
        let joined = loop {
            let compared_at = log.moment();
            let poll_result = if should_poll || races > 0 { state.poll() } else { Ok(()) };
            let attempt = poll_result.and_then(|()| {
                state.adopt_last_chunk();
                let StoreState { tables, origin, .. } = &mut *state;
                let sequence_before = tables.chain.next_sequence();
                let joined = self.join(tables, origin, log, compared_at);
                if matches!(joined, Err(Error::Halted(Halt::TrimmedUnsealed { .. }))) {
                    tables.chain.refresh()?;
                }
                Ok((joined, sequence_before != tables.chain.next_sequence()))
            });
            races += 1;
            match attempt {
                Ok((Err(Error::Halted(_)), has_grown))
                    if races < RACES_MAX && (has_grown || is_rolled_back(log, compared_at)) => {}
                outcome => break outcome.and_then(|(joined, _)| joined),
            }
        };

        // If the log or the plan does not fit the store, discard the view. After other errors, queries continue with
        // it.
        let (mut new_view, context) = joined.inspect_err(|error| {
            if matches!(error, Error::Halted(_) | Error::Plan { .. }) {
                *locked(&self.view) = None;
            }
        })?;

        // Rebuild the first part without holding the view's lock, so that queries continue meanwhile.
        let current_head =
            View::if_valid(&mut locked(&self.view), log).and_then(|valid_view| valid_view.head.clone());
        let context = context.map(Arc::new);
        let remainder = current_head
            .zip(context.as_ref())
            .and_then(|(head, context)| head.build_remainder(context, log, &self.scratch));

        // Install the new view. It reuses the parts of the old one, if that is still valid.
        let mut view = locked(&self.view);
        let mut old_head = None;
        if let Some(old_view) = view.take().filter(|old_view| old_view.is_valid(log)) {
            let old_resume = old_view.head.as_ref().map(|head| head.context.resume);
            if old_resume == context.as_ref().map(|new_context| new_context.resume) {
                new_view.finder = old_view.finder;
            }
            old_head = old_view.head;
        }
        new_view.head = context.map(|context| Head::new(context, old_head));
        if let Some((head, remainder)) = new_view.head.as_mut().zip(remainder) {
            head.begin_with_remainder(remainder);
        }
        *view = Some(new_view);
        Ok(())
    }

    /// Finds where the log continues the store, and checks that the log has all records that the store lacks. Returns
    /// a view without a head, and the context for building that head, which is `None` while the log is behind the
    /// store.
    fn join(
        &self,
        tables: &mut SealedTables,
        origin: &mut Origin,
        log: &Reader,
        compared_at: Moment,
    ) -> Result<(View, Option<HeadContext>), Error> {
        log.refresh()?;
        let next_log_id = log.next_id();
        let resume = ResumePoint::for_reader(&self.plan, &mut tables.chain, origin, log)?;
        let chain = &tables.chain;
        let first = log.first_id();
        if let Some(resume) = resume.filter(|resume| resume.in_log < first) {
            return Err(Halt::TrimmedUnsealed { next: resume.in_log, first }.into());
        }
        // An empty store normally begins where the log does. But if the log is trimmed and the sealer has a position,
        // earlier records were sealed, and the store has lost them.
        if chain.head().is_none()
            && first > TransId::FIRST
            && let Some(position) =
                log.consumer_status(&self.plan.consumer)?.and_then(|status| status.position)
            && chain.store().manifest(1)?.is_none()
        {
            return Err(Halt::StoreBehind { position, sealed: None }.into());
        }

        let mut sealed = tables.dataset()?;
        let mut field_ids: FieldIds = tables.field_ids();
        field_ids.preview_columns(&tables.chain, &self.plan)?;
        sealed.tables = Arc::new(field_ids.tables.clone());
        sealed.name = Some(self.plan.dataset.as_str().into());
        sealed.stored_shape.clone_from(&field_ids.stored_shape);

        let last_sealed = resume.and_then(|resume| log.read(resume.in_log.previous()?).ok()?);
        let last_sealed =
            last_sealed.map(|last| (log.place(last.id), record_digest(last.id, last.type_no, &last.bytes)));
        let context = resume.map(|resume| {
            let ChunkBase { head, top_block, .. } = ChunkBase::of(&tables.chain, resume);
            HeadContext { plan: Arc::clone(&self.plan), field_ids, sealed: head.cloned(), top_block, resume }
        });
        Ok((View { sealed, head: None, finder: None, compared_at, next_log_id, last_sealed }, context))
    }

    /// Does background work: encodes new records ahead of the next query, and merges small parts. Never reads the
    /// store.
    ///
    /// # Errors
    /// Those of the log, and of the disk for the parts.
    pub fn tend(&self, log: &Reader) -> Result<(), Error> {
        let last = log.last_id();
        if let Some(head) =
            View::if_valid(&mut locked(&self.view), log).and_then(|valid_view| valid_view.head.as_mut())
            && let Some(last) = last.filter(|last| head.next() <= *last)
        {
            head.grow(log, last, &self.scratch)?;
        }
        self.merge(log, Head::to_merge)
    }

    /// Use this instead of [`LiveTables::tend`] while chunks are sealed in quick succession. It merges parts only if
    /// there are very many, because a merge rereads records that will soon be sealed, and takes CPU time from queries.
    ///
    /// # Errors
    /// Those of [`LiveTables::tend`].
    pub fn tend_between_chunks(&self, log: &Reader) -> Result<(), Error> {
        self.merge(log, Head::to_merge_if_many)
    }

    /// Merges the parts that `choose` selects. The view is not locked during a merge, so queries do not wait for it.
    fn merge(&self, log: &Reader, choose: fn(&Head) -> Option<Vec<Arc<Part>>>) -> Result<(), Error> {
        for _ in 0..MERGES_MAX {
            let pick_run = |head: &Head| Some((Arc::clone(&head.context), choose(head)?));
            let picked_run =
                locked(&self.view).as_ref().and_then(|valid_view| pick_run(valid_view.head.as_ref()?));
            let Some((context, run)) = picked_run else { break };
            let Some(merged) = context.merge(log, &run, &self.scratch)? else { break };
            if let Some(head) =
                View::if_valid(&mut locked(&self.view), log).and_then(|valid_view| valid_view.head.as_mut())
            {
                head.replace(&run, merged);
            }
        }
        Ok(())
    }

    /// Returns the dataset's status, as far as it was read. `None` if the store has to be read first.
    pub fn table_status(&self, log: &Reader) -> Option<TableStatus> {
        let mut view = locked(&self.view);
        let valid_view = View::if_valid(&mut view, log)?;
        let parts = valid_view.head.as_ref().map_or(&[][..], |head| &head.parts);
        Some(TableStatus {
            dataset: valid_view.dataset(&self.clock),
            first_unsealed: valid_view.head.as_ref().map(|head| head.context.resume.in_log),
            misfits: parts.iter().rev().find_map(|part| part.misfits.clone()),
            halt: parts.last().and_then(|part| part.cursor.halt.clone()),
        })
    }

    /// Returns whether the next snapshot has to read the store first. Never blocks.
    pub fn needs_store(&self) -> bool {
        self.view.try_lock().is_ok_and(|view| view.is_none())
    }

    /// Returns whether a sealer would seal a chunk of the unsealed records now. Never reads the store.
    pub fn is_due(&self, log: &Reader) -> bool {
        let take_finder = |valid_view: &mut View| {
            Some((Arc::clone(&valid_view.head.as_ref()?.context), valid_view.finder.take()))
        };
        let Some((context, finder)) = View::if_valid(&mut locked(&self.view), log).and_then(take_finder)
        else {
            return false;
        };

        let finder = finder.filter(|finder| finder.can_continue(context.resume.in_log, log));
        let mut finder = finder.unwrap_or_else(|| BoundaryFinder::new(&self.plan, &context.base()));
        let chunk_end = finder.find_end(&self.plan, log, None, &self.clock);
        if let Some(valid_view) = locked(&self.view).as_mut() {
            valid_view.finder = Some(finder);
        }
        matches!(chunk_end, Ok(Some(_)))
    }
}

impl StoreState {
    /// Reads the store's new manifests, and starts over if the store no longer has the last cached one.
    fn poll(&mut self) -> Result<(), Error> {
        if self.tables.refresh()? {
            self.origin = Origin::default();
            self.sharing.invalidate();
        }
        Ok(())
    }

    /// Takes the last chunk's schema and timeline note (which identifies its log) from the sealer, if this process
    /// has sealed that chunk.
    fn adopt_last_chunk(&mut self) {
        let Some(chunk) = self.sharing.last_chunk() else { return };
        if !self.origin.is_of(&self.tables.chain) && chunk.origin.is_of(&self.tables.chain) {
            self.origin.clone_from(&chunk.origin);
        }
        self.tables.remember_shape(&chunk.id, chunk.stored_shape.as_ref());
    }
}

impl View {
    /// Returns the view if it is still valid, and discards it otherwise.
    fn if_valid<'a>(view: &'a mut Option<View>, log: &Reader) -> Option<&'a mut View> {
        view.take_if(|current| !current.is_valid(log));
        view.as_mut()
    }

    /// Returns whether the log still continues the chain and the head: it was not rolled back, and its last known
    /// record is unchanged or trimmed. Without a head, any append makes the view invalid too.
    fn is_valid(&self, log: &Reader) -> bool {
        let is_unchanged =
            |place: Place, id, digest: &str| has_record(log, place, id, digest) || place.id < log.first_id();
        let Some(head) = &self.head else {
            return log.next_id() == self.next_log_id && !is_rolled_back(log, self.compared_at);
        };
        let has_last = match (head.parts.last(), &self.last_sealed) {
            (Some(part), _) => is_unchanged(
                part.last,
                head.context.resume.to_store(part.last.id),
                &part.files.manifest.last_record,
            ),
            (None, Some((place, digest))) => is_unchanged(*place, place.id, digest),
            (None, None) => true,
        };
        has_last && !is_rolled_back(log, self.compared_at)
    }

    fn dataset(&self, clock: &Clock) -> Dataset {
        let head = self.head.iter().flat_map(|head| &head.parts).map(|part| Arc::clone(&part.files));
        let mut dataset =
            Dataset { head: head.collect(), seen_at: Some(clock.wall()), ..self.sealed.clone() };
        let newest_schema = self.head.as_ref().and_then(|head| head.parts.last()?.cursor.shape.clone());
        if let Some((stored_shape, newest_schema)) = dataset.stored_shape.as_mut().zip(newest_schema) {
            stored_shape.shape = newest_schema;
        }
        dataset
    }
}

fn is_rolled_back(log: &Reader, since: Moment) -> bool {
    // Every rollback affects the highest possible id.
    let any_id = TransId::new(u64::MAX).unwrap_or(TransId::FIRST);
    matches!(log.expect_kept(any_id, since), Err(rtrans::Error::RolledBack { .. }))
}
