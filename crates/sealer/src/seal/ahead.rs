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
use crate::files::shaped::Shaped;
use crate::plan::Pending;
use crate::seal::resume_point::ResumePoint;
use crate::seal::scout::Scout;
use crate::seal::sealing::{Base, ChunkBuilder, Made};

/// The smallest chunk for which pipelining pays. A smaller one is built in less time than one request takes.
const BYTES_MIN: u64 = 4 << 20;

/// A running background build. If it is dropped, the thread runs to its end, but writes nothing to the store or the
/// log.
#[derive(Debug)]
pub(crate) struct Ahead {
    ground: Ground,
    /// The log's timeline before any of the chunk's records was read.
    began: Moment,
    thread: JoinHandle<Option<Made>>,
}

/// Everything besides its records that determines a chunk's bytes.
#[derive(Debug, PartialEq)]
struct Ground {
    previous_chunk_id: Option<String>,
    resume: ResumePoint,
    /// The inferred schema after the previous chunk.
    schema: Option<Shaped>,
}

impl Ground {
    fn of(base: &Base<'_>, field_ids: &FieldIds) -> Ground {
        Ground {
            previous_chunk_id: base.head.map(|head| head.chunk.clone()),
            resume: base.resume,
            schema: field_ids.shaped.clone(),
        }
    }
}

impl Ahead {
    /// Starts to build the chunk after `previous`, which began at `resume` and has `previous_size`. Returns `None`
    /// unless the table has an inferred schema, `previous` is large, and at least as many records are waiting again.
    pub(crate) fn start(
        builder: ChunkBuilder<'_>,
        previous: &Made,
        previous_size: Pending,
        resume: ResumePoint,
        began: Moment,
        clock: &Clock,
    ) -> Option<Ahead> {
        let resume = resume.moved_to(previous.last.id.next());
        let waiting = builder.log.next_id().get().saturating_sub(resume.in_log.get());
        // If the previous chunk holds a memory reservation, the next one probably would too, and be discarded below.
        if previous_size.bytes < BYTES_MIN || waiting < previous_size.records || previous.front.holds_memory()
        {
            return None;
        }

        let mut field_ids = builder.field_ids.clone();
        field_ids.shaped.as_mut()?.shape = Arc::clone(previous.walk.shape.as_ref()?);
        let head = previous.manifest.clone();
        let plan = builder.plan.clone();
        let log = builder.log.clone();
        let scratch = builder.scratch.clone();
        let clock = clock.clone();
        let ground = Ground::of(&Base { head: Some(&head), top: None, resume }, &field_ids);

        let work = move || {
            let base = Base { head: Some(&head), top: None, resume };
            let mut scout = Scout::new(&plan, &base);
            // Errors are ignored here: the next step will hit them again, and report them.
            let last = scout.find_end(&plan, &log, None, &clock).ok()??;
            if !plan.cut.is_full(&scout.whole) {
                return None;
            }

            let builder = ChunkBuilder { plan: &plan, field_ids: &field_ids, log: &log, scratch: &scratch };
            // The previous chunk's upload may be waiting for memory, so this chunk must not hold a reservation.
            builder.build(&base, last).ok().filter(|made| !made.front.holds_memory())
        };
        let thread = Builder::new().name("sealer-ahead".to_owned()).spawn(work).ok()?;
        Some(Ahead { ground, began, thread })
    }

    /// Waits for the chunk, and returns it if a new build with these arguments would give the same result.
    pub(crate) fn take(
        self,
        field_ids: &FieldIds,
        log: &Reader,
        base: &Base<'_>,
        last: TransId,
    ) -> Option<Made> {
        let made = self.thread.join().ok()??;
        let is_same = self.ground == Ground::of(base, field_ids) && made.last.id == last;
        (is_same && log.expect_kept(last, self.began).is_ok()).then_some(made)
    }
}
