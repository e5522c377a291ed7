//! Verification: compares ready chunks with what was published. Damaged and missing chunks are reported to
//! the catalogue, which hides them and downloads them again.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use host::{Blocks, File};
use tokio::sync::watch;

use crate::catalogue::{State, sorted};
use crate::data_chunk::ChunkId;
use crate::data_dir::index::Record;
use crate::data_dir::manifest::Manifest;
use crate::data_dir::{OpenDir, faults, recheck, scan};
use crate::digest::{Algorithm, SEGMENT_BYTES, SegmentHasher, Sum, file_sum, segment_count, segment_len};
use crate::download::bandwidth::Bandwidth;
use crate::download::job::Shared;
use crate::tasks::blocking;
use crate::verify::{Depth, Reporter, Verify, VerifyProgress, VerifyReport};

pub(crate) async fn verify(
    shared: Arc<Shared>,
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
    let reading = Reading { depth: what.depth, rate: &rate, progress: &reporter.progress };
    let mut found = VerifyReport::default();
    let progress = &reporter.progress;
    // Nothing is read of a chunk that has no digests or does not exist.
    let bytes_of = |id: &ChunkId| {
        let pin = shared.catalogue.get(id).filter(|pin| pin.ready_chunk().record().foreign_path.is_none());
        pin.filter(|_| what.depth == Depth::Digests).map_or(0, |pin| pin.bytes())
    };
    let asked: HashSet<ChunkId> = ids.iter().copied().collect();
    let sizes: Vec<(ChunkId, u64)> = ids.into_iter().map(|id| (id, bytes_of(&id))).collect();
    progress.send_modify(|progress| {
        progress.chunks_total = u64::try_from(sizes.len()).unwrap_or(u64::MAX);
        progress.bytes_total = sizes.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
    });
    let mut ended = 0u64;
    for (id, bytes) in sizes {
        if let Some(pin) = shared.catalogue.get(&id)
            && let Some(data_dir) = data_dirs.get(usize::from(pin.ready_chunk().dir()))
            && let Err(error) = verify_chunk(data_dir, &pin.ready_chunk().record(), reading, &mut found).await
        {
            recheck::report(&shared, data_dir, pin.ready_chunk(), &error);
            // This is also reported if the scan after the start has found the damage first.
            if faults::is_damage(&error) {
                found.damaged.push((id, error.to_string()));
            }
        }
        ended = ended.saturating_add(bytes);
        // A damaged or missing chunk was not read to its end, so its full size is counted here.
        progress.send_modify(|progress| {
            progress.chunks_done += 1;
            progress.bytes_done = ended;
        });
    }
    // Chunks that were damaged when the last run ended may not have been checked yet.
    for away in shared.catalogue.read(State::unhealed).1 {
        if let Some(data_dir) = data_dirs.get(usize::from(away.record.dir)) {
            recheck::recheck(&shared, data_dir, &away).await;
        }
    }
    let noted = data_dirs.iter().flat_map(|data_dir| data_dir.take_damage(|id| is_all || asked.contains(id)));
    let unhealed =
        shared.catalogue.read(State::unhealed).0.into_iter().filter(|id| is_all || asked.contains(id));
    let unhealed = unhealed.map(|id| (id, "found damaged before, and not healed since".to_string()));
    let mut told: HashSet<ChunkId> = found.damaged.iter().map(|(id, _)| *id).collect();
    found.damaged.extend(noted.chain(unhealed).filter(|(id, _)| told.insert(*id)));
    // The caller may no longer wait.
    drop(reporter.report.send(found));
}

/// The settings and the progress of a verification.
#[derive(Debug, Clone, Copy)]
struct Reading<'a> {
    depth: Depth,
    rate: &'a Bandwidth,
    progress: &'a watch::Sender<VerifyProgress>,
}

/// Checks that a chunk has the bytes that were published. Without digests, only the lengths are checked.
pub(crate) async fn read_back(data_dir: &OpenDir, record: &Record) -> io::Result<()> {
    let (rate, progress) = (Bandwidth::new(None), watch::Sender::default());
    let reading = Reading { depth: Depth::Digests, rate: &rate, progress: &progress };
    verify_chunk(data_dir, record, reading, &mut VerifyReport::default()).await
}

/// Checks that a chunk is what was published, as thoroughly as `reading` says.
async fn verify_chunk(
    data_dir: &OpenDir,
    record: &Record,
    reading: Reading<'_>,
    found: &mut VerifyReport,
) -> io::Result<()> {
    blocking(|| scan::check(&data_dir.disk, record))?;
    if record.foreign_path.is_some() {
        found.without_digest += 1;
        return Ok(());
    }
    if reading.depth == Depth::Lengths {
        found.sound += 1;
        // This allows the hold to be closed in between.
        tokio::task::yield_now().await;
        return Ok(());
    }
    let manifest = blocking(|| Manifest::read(&data_dir.disk, &record.path()))?;
    let path = record.path();
    for file in &manifest.files {
        let opened = blocking(|| data_dir.disk.open_file(&path.join(&file.name)))?;
        let algorithm = file.sum.algorithm();
        let mut sums = Vec::new();
        for segment in 0..segment_count(file.size) {
            let bytes = segment_len(segment, file.size);
            reading.rate.pass(bytes).await;
            sums.push(blocking(|| hash(&opened, algorithm, segment, file.size))?);
            found.bytes += bytes;
            reading.progress.send_modify(|progress| progress.bytes_done += bytes);
            tokio::task::yield_now().await;
        }
        if file_sum(algorithm, file.size, &sums) != Some(file.sum) {
            let message = format!("{}: its bytes are not the ones that were published", file.name);
            return Err(faults::invalid(message));
        }
    }
    found.sound += 1;
    Ok(())
}

/// Hashes a segment as it is on the disk. The page cache has what was written, which proves nothing about the
/// disk.
fn hash(file: &File, algorithm: Algorithm, segment: u64, file_len: u64) -> io::Result<Sum> {
    let wanted = usize::try_from(segment_len(segment, file_len)).unwrap_or_default();
    let mut blocks = Blocks::new(wanted, segment * SEGMENT_BYTES);
    file.read_blocks(&mut blocks)?;
    let mut hasher = SegmentHasher::new(algorithm, segment, file_len);
    hasher.update(blocks.bytes());
    hasher.finish().ok_or_else(|| faults::invalid("the segment is not whole"))
}
