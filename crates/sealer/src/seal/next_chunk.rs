//! `NextChunkBuilder`: pipelining. A background thread builds the next chunk while the previous one is uploaded.
//!
//! Publishing a chunk to a bucket takes about twenty sequential requests, and about as long as building it. The build
//! is speculative. A chunk depends only on its records and on its [`BuildInputs`], so the next step uses the result
//! only if both are unchanged.

use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use host::Clock;
use rtrans::{Moment, Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::stored_shape::StoredShape;
use crate::plan::Pending;
use crate::seal::boundary_finder::BoundaryFinder;
use crate::seal::chunk_builder::{ChunkBase, ChunkBuilder, EncodedChunk};
use crate::seal::resume_point::ResumePoint;

/// The smallest chunk for which pipelining pays. A smaller one is built in less time than one request takes.
const BYTES_MIN: u64 = 4 << 20;

/// A running background build. If it is dropped, the thread runs to its end, but writes nothing to the store or the
/// log.
#[derive(Debug)]
pub(crate) struct NextChunkBuilder {
    inputs: BuildInputs,
    /// A point in the log's history before any of the chunk's records was read. It reveals a later rollback.
    started_at: Moment,
    thread: JoinHandle<Option<EncodedChunk>>,
}

/// Everything besides its records that determines a chunk's bytes.
#[derive(Debug, PartialEq)]
struct BuildInputs {
    previous_chunk_id: Option<String>,
    resume: ResumePoint,
    /// The inferred schema after the previous chunk.
    schema: Option<StoredShape>,
}

impl BuildInputs {
    fn of(base: &ChunkBase<'_>, field_ids: &FieldIds) -> BuildInputs {
        BuildInputs {
            previous_chunk_id: base.head.map(|head| head.chunk.clone()),
            resume: base.resume,
            schema: field_ids.stored_shape.clone(),
        }
    }
}

impl NextChunkBuilder {
    /// Starts to build the chunk after `previous`, which began at `resume` and has `previous_size`. Returns `None` if
    /// that does not pay or is not supported. It requires a table with an inferred schema, a large `previous`, and at
    /// least as many waiting records as `previous` has.
    pub(crate) fn start(
        builder: ChunkBuilder<'_>,
        previous: &EncodedChunk,
        previous_size: Pending,
        resume: ResumePoint,
        started_at: Moment,
        clock: &Clock,
    ) -> Option<NextChunkBuilder> {
        let resume = resume.moved_to(previous.last.id.next());
        let waiting_records = builder.log.next_id().get().saturating_sub(resume.in_log.get());
        // If the previous chunk holds a memory reservation, the next one probably would too. Such a chunk is
        // discarded below.
        if previous_size.bytes < BYTES_MIN
            || waiting_records < previous_size.records
            || previous.prefix.holds_memory()
        {
            return None;
        }

        // Inference continues from the schema after the previous chunk.
        let mut field_ids = builder.field_ids.clone();
        field_ids.stored_shape.as_mut()?.shape = Arc::clone(previous.cursor.shape.as_ref()?);
        let head = previous.manifest.clone();
        let plan = builder.plan.clone();
        let log = builder.log.clone();
        let scratch = builder.scratch.clone();
        let clock = clock.clone();
        let inputs = BuildInputs::of(&ChunkBase { head: Some(&head), top_block: None, resume }, &field_ids);

        let build = move || {
            let base = ChunkBase { head: Some(&head), top_block: None, resume };
            let mut finder = BoundaryFinder::new(&plan, &base);
            // Errors are ignored here: the next step will hit them again, and report them.
            let last = finder.find_end(&plan, &log, None, &clock).ok()??;
            if !plan.cut.is_full(&finder.sealable) {
                return None;
            }

            let builder = ChunkBuilder { plan: &plan, field_ids: &field_ids, log: &log, scratch: &scratch };
            // The previous chunk's upload may be waiting for memory, so this chunk must not hold a reservation.
            builder.build(&base, last).ok().filter(|encoded| !encoded.prefix.holds_memory())
        };
        let thread = Builder::new().name("sealer-ahead".to_owned()).spawn(build).ok()?;
        Some(NextChunkBuilder { inputs, started_at, thread })
    }

    /// Waits for the chunk, and returns it if a new build with these arguments would give the same result.
    pub(crate) fn take(
        self,
        field_ids: &FieldIds,
        log: &Reader,
        base: &ChunkBase<'_>,
        last: TransId,
    ) -> Option<EncodedChunk> {
        let encoded = self.thread.join().ok()??;
        let has_same_inputs = self.inputs == BuildInputs::of(base, field_ids) && encoded.last.id == last;
        (has_same_inputs && log.expect_kept(last, self.started_at).is_ok()).then_some(encoded)
    }
}
