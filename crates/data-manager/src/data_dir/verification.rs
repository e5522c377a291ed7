//! Verification: compares ready chunks with what was published. Corrupt and missing chunks are reported to the
//! catalogue, which hides them and downloads them again.

use std::collections::HashSet;
use std::sync::Arc;

use crate::catalogue::State;
use crate::data_chunk::ChunkId;
use crate::data_dir::read_back::{VerifyContext, verify_chunk};
use crate::data_dir::{OpenDir, recheck};
use crate::download::bandwidth::Bandwidth;
use crate::download::shared::SharedContext;
use crate::io_errors;
use crate::sorted::sorted;
use crate::verify::{Depth, Reporter, Verify, VerifyReport};

pub(crate) async fn verify(
    shared: Arc<SharedContext>,
    data_dirs: Vec<Arc<OpenDir>>,
    what: Verify,
    reporter: Reporter,
) {
    let is_all = what.chunks.is_empty();
    let ids = if is_all {
        sorted(shared.catalogue.visible.load().iter().map(|ready_chunk| ready_chunk.id))
    } else {
        what.chunks
    };

    let rate = Bandwidth::new(what.bytes_per_second_max);
    let context = VerifyContext { depth: what.depth, rate: &rate, progress: &reporter.progress };
    let mut found = VerifyReport::default();
    let progress = &reporter.progress;

    // Nothing is read of a chunk that has no digests or does not exist.
    let bytes_of = |id: &ChunkId| {
        let pin = shared.catalogue.get(id).filter(|pin| pin.ready_chunk().record().foreign_path.is_none());
        pin.filter(|_| what.depth == Depth::Digests).map_or(0, |pin| pin.bytes())
    };
    let requested: HashSet<ChunkId> = ids.iter().copied().collect();
    let sizes: Vec<(ChunkId, u64)> = ids.into_iter().map(|id| (id, bytes_of(&id))).collect();
    progress.send_modify(|progress| {
        progress.chunks_total = u64::try_from(sizes.len()).unwrap_or(u64::MAX);
        progress.bytes_total = sizes.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
    });

    let mut ended = 0u64;
    for (id, bytes) in sizes {
        if let Some(pin) = shared.catalogue.get(&id)
            && let Some(data_dir) = data_dirs.get(usize::from(pin.ready_chunk().dir()))
            && let Err(error) = verify_chunk(data_dir, &pin.ready_chunk().record(), context, &mut found).await
        {
            recheck::report(&shared, data_dir, pin.ready_chunk(), &error);
            // This is also reported if the startup scan has found the corruption first.
            if io_errors::is_path_error(&error) {
                found.damaged.push((id, error.to_string()));
            }
        }
        ended = ended.saturating_add(bytes);
        // A corrupt or missing chunk was not read to its end, so its full size is counted here.
        progress.send_modify(|progress| {
            progress.chunks_done += 1;
            progress.bytes_done = ended;
        });
    }

    // Chunks that were corrupt when the last run ended may not have been checked yet.
    for away in shared.catalogue.read(State::corrupt_to_recheck) {
        if let Some(data_dir) = data_dirs.get(usize::from(away.record.dir)) {
            recheck::recheck(&shared, data_dir, &away).await;
        }
    }

    let noted =
        data_dirs.iter().flat_map(|data_dir| data_dir.take_damage(|id| is_all || requested.contains(id)));
    let unrepaired = shared
        .catalogue
        .read(State::unrepaired_ids)
        .into_iter()
        .filter(|id| is_all || requested.contains(id));
    let unrepaired = unrepaired.map(|id| (id, "found corrupt earlier, and not yet repaired".to_string()));
    let mut listed: HashSet<ChunkId> = found.damaged.iter().map(|(id, _)| *id).collect();
    found.damaged.extend(noted.chain(unrepaired).filter(|(id, _)| listed.insert(*id)));
    reporter.finish(found);
}
