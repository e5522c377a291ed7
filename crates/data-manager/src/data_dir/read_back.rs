//! Verifies one published chunk: reads it back from the disk, and compares it with the sizes and digests in its
//! manifest. A file is hashed in segments of 1 MiB. A *foreign* chunk, which another program wrote, has no manifest
//! and no digests.

use std::io;

use host::{Blocks, File};
use tokio::sync::watch;

use crate::data_dir::manifest::Manifest;
use crate::data_dir::{OpenDir, scan};
use crate::digest::{
    Algorithm, Checksum, SEGMENT_BYTES, SegmentHasher, file_sum, segment_count, segment_len,
};
use crate::download::bandwidth::Bandwidth;
use crate::io_errors;
use crate::on_disk::record::Record;
use crate::pool::blocking;
use crate::verify::{Depth, VerifyProgress, VerifyReport};

/// The settings and the progress of a verification.
#[derive(Debug, Clone, Copy)]
pub(super) struct VerifyContext<'a> {
    pub(super) depth: Depth,
    pub(super) rate: &'a Bandwidth,
    pub(super) progress: &'a watch::Sender<VerifyProgress>,
}

/// Checks that a chunk has the bytes that were published. Without digests, only the lengths are checked.
pub(crate) async fn read_back(data_dir: &OpenDir, record: &Record) -> io::Result<()> {
    let rate = Bandwidth::new(None);
    let progress = watch::Sender::default();
    let context = VerifyContext { depth: Depth::Digests, rate: &rate, progress: &progress };
    verify_chunk(data_dir, record, context, &mut VerifyReport::default()).await
}

/// Verifies a chunk against its manifest, to the depth that `context` specifies. Counts an intact chunk in `report`,
/// and returns an error for any other.
pub(super) async fn verify_chunk(
    data_dir: &OpenDir,
    record: &Record,
    context: VerifyContext<'_>,
    report: &mut VerifyReport,
) -> io::Result<()> {
    blocking(|| scan::check(&data_dir.disk, record))?;
    if record.foreign_path.is_some() {
        report.without_digest += 1;
        return Ok(());
    }
    if context.depth == Depth::Lengths {
        report.sound += 1;
        // Yields, so that closing the data manager can cancel the verification.
        tokio::task::yield_now().await;
        return Ok(());
    }

    let manifest = blocking(|| Manifest::read(&data_dir.disk, &record.path()))?;
    let path = record.path();
    for file in &manifest.files {
        let open_file = blocking(|| data_dir.disk.open_file(&path.join(&file.name)))?;
        let algorithm = file.sum.algorithm();
        let mut sums = Vec::new();
        for segment in 0..segment_count(file.size) {
            let bytes = segment_len(segment, file.size);
            // Waits for the rate limit.
            context.rate.pass(bytes).await;
            sums.push(blocking(|| hash(&open_file, algorithm, segment, file.size))?);
            report.bytes += bytes;
            context.progress.send_modify(|progress| progress.bytes_done += bytes);
            tokio::task::yield_now().await;
        }

        if file_sum(algorithm, file.size, &sums) != Some(file.sum) {
            let message =
                format!("{}: checksum mismatch: the file has changed since it was downloaded", file.name);
            return Err(io_errors::invalid(message));
        }
    }
    report.sound += 1;
    Ok(())
}

/// Hashes a segment, bypassing the page cache. The cache has what was written, which proves nothing about the disk.
fn hash(file: &File, algorithm: Algorithm, segment: u64, file_len: u64) -> io::Result<Checksum> {
    let len = usize::try_from(segment_len(segment, file_len)).unwrap_or_default();
    let mut blocks = Blocks::new(len, segment * SEGMENT_BYTES);
    file.read_blocks(&mut blocks)?;
    let mut hasher = SegmentHasher::new(algorithm, segment, file_len);
    hasher.update(blocks.bytes());
    hasher.finish().ok_or_else(|| io_errors::invalid("the segment is incomplete"))
}
