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
use crate::files::scratch::Scratch;
use crate::files::shaped::Shaped;
use crate::plan::{Pending, Plan};
use crate::seal::resume_point::ResumePoint;
use crate::seal::scout::Scout;
use crate::seal::sealing::{Base, Made, make};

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

/// The id of the chunk before, where the log continues, and the shape of the table there.
type Ground = (Option<String>, ResumePoint, Option<Shaped>);

fn ground_of(base: &Base<'_>, field_ids: &FieldIds) -> Ground {
    (base.head.map(|head| head.chunk.clone()), base.resume, field_ids.shaped.clone())
}

impl Ahead {
    /// Begins the chunk after one of this size, if its table shapes itself and as many records wait again.
    pub(crate) fn after(
        (made, size): (&Made, Pending),
        (plan, field_ids, resume): (&Plan, &FieldIds, ResumePoint),
        (log, began): (&Reader, Moment),
        (scratch, clock): (&Scratch, &Clock),
    ) -> Option<Ahead> {
        let resume = resume.moved_to(made.last.id.next());
        let waiting = log.next_id().get().saturating_sub(resume.in_log.get());
        // The next one would probably hold memory too.
        if size.bytes < BYTES_MIN || waiting < size.records || made.front.holds_memory() {
            return None;
        }
        let mut field_ids = field_ids.clone();
        field_ids.shaped.as_mut()?.shape = Arc::clone(made.walk.shape.as_ref()?);
        let head = made.manifest.clone();
        let plan = plan.clone();
        let log = log.clone();
        let scratch = scratch.clone();
        let clock = clock.clone();
        let ground = ground_of(&Base { head: Some(&head), top: None, resume }, &field_ids);
        let work = move || {
            let base = Base { head: Some(&head), top: None, resume };
            let mut scout = Scout::new(&plan, &base);
            // The step finds an error again, and reports it.
            let last =
                scout.find_end(&plan, &log, None, &clock).ok()?.filter(|_| plan.cut.is_full(&scout.whole))?;
            // The upload of the chunk before may wait for memory, so this one must not keep any until that has ended.
            make(&plan, &field_ids, &log, &base, last, &scratch)
                .ok()
                .filter(|made| !made.front.holds_memory())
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
        let is_same = self.ground == ground_of(base, field_ids) && made.last.id == last;
        (is_same && log.expect_kept(last, self.began).is_ok()).then_some(made)
    }
}
