//! Runs a verification that a caller has requested: compares ready chunks with the sizes and digests in their
//! manifests. Corrupt and missing chunks are reported to the catalogue, which hides them and downloads them again.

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

/// Verifies the chunks of `request`, or all ready chunks if it names none. Sends progress and result to `reporter`.
pub(crate) async fn verify(
    shared: Arc<SharedContext>,
    data_dirs: Vec<Arc<OpenDir>>,
    request: Verify,
    reporter: Reporter,
) {
    let checks_all_chunks = request.chunks.is_empty();
    let ids = if checks_all_chunks {
        sorted(shared.catalogue.visible.load().iter().map(|ready_chunk| ready_chunk.id))
    } else {
        request.chunks
    };

    let rate = Bandwidth::new(request.bytes_per_second_max);
    let context = VerifyContext { depth: request.depth, rate: &rate, progress: &reporter.progress };
    let mut report = VerifyReport::default();
    let progress = &reporter.progress;

    // The bytes that will be read of a chunk. A missing chunk counts 0, and so does one that another program wrote,
    // because it has no digests.
    let bytes_of = |id: &ChunkId| {
        let pin = shared.catalogue.get(id).filter(|pin| pin.ready_chunk().record().foreign_path.is_none());
        pin.filter(|_| request.depth == Depth::Digests).map_or(0, |pin| pin.bytes())
    };
    let requested: HashSet<ChunkId> = ids.iter().copied().collect();
    let sizes: Vec<(ChunkId, u64)> = ids.into_iter().map(|id| (id, bytes_of(&id))).collect();
    progress.send_modify(|progress| {
        progress.chunks_total = u64::try_from(sizes.len()).unwrap_or(u64::MAX);
        progress.bytes_total = sizes.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
    });

    let mut finished_bytes = 0u64;
    for (id, bytes) in sizes {
        if let Some(pin) = shared.catalogue.get(&id)
            && let Some(data_dir) = data_dirs.get(usize::from(pin.ready_chunk().dir()))
            && let Err(error) =
                verify_chunk(data_dir, &pin.ready_chunk().record(), context, &mut report).await
        {
            recheck::report(&shared, data_dir, pin.ready_chunk(), &error);
            // List the chunk as damaged even if the startup scan has found the corruption first.
            if io_errors::is_path_error(&error) {
                report.damaged.push((id, error.to_string()));
            }
        }
        finished_bytes = finished_bytes.saturating_add(bytes);
        // Count the planned bytes even if reading stopped early, so that `bytes_done` reaches `bytes_total`.
        progress.send_modify(|progress| {
            progress.chunks_done += 1;
            progress.bytes_done = finished_bytes;
        });
    }

    // Chunks that were marked corrupt before the last restart may not have been checked yet.
    for copy in shared.catalogue.read(State::corrupt_to_recheck) {
        if let Some(data_dir) = data_dirs.get(usize::from(copy.record.dir)) {
            recheck::recheck(&shared, data_dir, &copy).await;
        }
    }

    // Add the damage that earlier checks found, and list each chunk only once.
    let recorded_damage = data_dirs
        .iter()
        .flat_map(|data_dir| data_dir.take_damage(|id| checks_all_chunks || requested.contains(id)));
    let unrepaired = shared
        .catalogue
        .read(State::unrepaired_ids)
        .into_iter()
        .filter(|id| checks_all_chunks || requested.contains(id));
    let unrepaired = unrepaired.map(|id| (id, "found corrupt earlier, and not yet repaired".to_string()));
    let mut reported_ids: HashSet<ChunkId> = report.damaged.iter().map(|(id, _)| *id).collect();
    report.damaged.extend(recorded_damage.chain(unrepaired).filter(|(id, _)| reported_ids.insert(*id)));
    reporter.finish(report);
}
