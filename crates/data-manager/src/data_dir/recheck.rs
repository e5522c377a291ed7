//! Background checks of the data directories. Startup trusts the index, so the *startup scan* afterwards compares the
//! catalogue with the directories. The periodic *recheck* looks at unavailable chunks (`Away`), which are hidden from
//! readers because their files were missing, unreadable or corrupt.
//!
//! Only wrong contents or lengths prove that a chunk is corrupt. Other errors may be transient.

use std::io;
use std::sync::Arc;

use url::Url;

use crate::assignment::Priority;
use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::{Defect, HiddenCopy, WantedChunk};
use crate::data_chunk::{ChunkId, hex_id};
use crate::data_dir::OpenDir;
use crate::data_dir::manifest::{Manifest, ManifestFile};
use crate::data_dir::publisher::TargetDir;
use crate::data_dir::read_back::read_back;
use crate::data_dir::scan::{self, Candidate, Inspection, Walk};
use crate::download::shared::SharedContext;
use crate::file_spec::{CheckedChunk, FileSpec};
use crate::io_errors;
use crate::on_disk::record::Record;
use crate::pool::blocking;
use crate::sorted::sorted;

/// The number of directories that are checked before the task yields.
const STEP_DIRECTORIES: usize = 64;

/// Empties the trash after startup, and compares the catalogue with the directories.
pub(crate) async fn startup_scan(shared: Arc<SharedContext>, data_dir: Arc<OpenDir>) {
    if data_dir.is_owned()
        && let Err(error) = blocking(|| data_dir.empty_trash())
    {
        tracing::warn!(%error, "the trash could not be emptied; retrying at the next start");
    }

    // If the data manager is closed right after its start, it waits only for the work up to here.
    tokio::task::yield_now().await;
    find_missing(&shared, &data_dir).await;
    if !data_dir.has_scanned_all
        && let Err(error) = find_unknown(&shared, &data_dir).await
    {
        tracing::warn!(%error, "the scan of the data directory is incomplete");
    }

    shared.catalogue.change(|state, effects| {
        state.scanned_dirs += 1;
        effects.notifies_waiters = true;
    });
}

/// Reports chunks of the catalogue whose directories are missing or wrong.
async fn find_missing(shared: &SharedContext, data_dir: &OpenDir) {
    if data_dir.has_checked_chunks {
        return;
    }
    let snapshot = shared.catalogue.visible.load();
    // Checks chunks in block order, in which they are adjacent on most disks.
    let datasets = sorted(snapshot.datasets());
    let chunks = datasets.iter().flat_map(|dataset| snapshot.overlapping(dataset, 0..u64::MAX));
    let chunks_in_dir = chunks.filter(|ready_chunk| ready_chunk.dir() == data_dir.dir);
    let ids: Vec<ChunkId> = chunks_in_dir.map(|ready_chunk| ready_chunk.id).collect();
    drop(snapshot);

    for batch in ids.chunks(STEP_DIRECTORIES) {
        blocking(|| {
            for id in batch {
                let Some(pin) = shared.catalogue.get(id) else { continue };
                let Err(error) = scan::check(&data_dir.disk, &pin.ready_chunk().record()) else { continue };
                // A later verification will not see the hidden chunk, so the damage is recorded for its report. That
                // happens before the chunk is hidden, so that no verification misses it, and is undone if this call
                // does not hide the chunk.
                if io_errors::is_path_error(&error) {
                    data_dir.record_damage(*id, error.to_string());
                }
                if !report(shared, data_dir, pin.ready_chunk(), &error) {
                    data_dir.take_damage(|damaged_id| damaged_id == id);
                }
            }
        });
        tokio::task::yield_now().await;
    }
}

/// Checks whether unavailable chunks are back.
pub(crate) async fn recheck_away(
    shared: Arc<SharedContext>,
    targets: Vec<TargetDir>,
    copies: Vec<HiddenCopy>,
) {
    let started_at = shared.catalogue.now();
    for batch in copies.chunks(STEP_DIRECTORIES) {
        for copy in batch {
            if let Some(target) = targets.get(usize::from(copy.record.dir)) {
                recheck(&shared, &target.data_dir, copy).await;
            }
        }
        tokio::task::yield_now().await;
    }
    shared.catalogue.change(|state, effects| state.recheck_done(started_at, effects));
}

/// Checks whether a hidden chunk is complete and intact. A corrupt chunk is downloaded again if its source is known.
pub(crate) async fn recheck(shared: &SharedContext, data_dir: &OpenDir, copy: &HiddenCopy) {
    let record = &copy.record;
    let check_result = match copy.defect {
        Some(Defect::Unreadable | Defect::Damaged) => read_back(data_dir, record).await,
        Some(Defect::Missing) | None => blocking(|| scan::check(&data_dir.disk, record)),
    };
    match check_result {
        Ok(()) => {
            tracing::info!(chunk = hex_id(&record.id), "a missing chunk is available again");
            shared.catalogue.change(|state, effects| state.mark_available(record.clone(), effects));
        }
        Err(error) if copy.defect == Some(Defect::Damaged) && io_errors::is_path_error(&error) => {
            let redownload = descriptor_from_manifest(data_dir, record);
            shared.catalogue.change(|state, effects| state.still_damaged(record.id, redownload, effects));
        }
        Err(_) => {}
    }
}

/// Inspects the chunk directories that the catalogue does not know.
async fn find_unknown(shared: &SharedContext, data_dir: &OpenDir) -> io::Result<()> {
    let mut walk = blocking(|| Walk::begin(&data_dir.disk))?;
    let mut inspect_next = || {
        let Some(candidate) = walk.next() else { return false };
        if let Err(error) = inspect_unknown(shared, data_dir, &candidate) {
            tracing::warn!(path = %candidate.path.display(), %error, "an unknown directory could not be checked; retrying at the next start");
        }
        true
    };
    while blocking(|| (0..STEP_DIRECTORIES).all(|_| inspect_next())) {
        tokio::task::yield_now().await;
    }
    Ok(())
}

fn inspect_unknown(shared: &SharedContext, data_dir: &OpenDir, candidate: &Candidate) -> io::Result<()> {
    let id = candidate.id;
    if shared.catalogue.is_known(&id) {
        return Ok(());
    }
    match scan::inspect(&data_dir.disk, data_dir.dir, candidate) {
        // Either the index was lost, somebody put the chunk here, or it was published or removed during this check.
        // To rule out the last case, the id is reserved, and the directory is checked again.
        Inspection::Chunk(_) | Inspection::Damaged(_) => {
            let Some(task) =
                shared.catalogue.change(|state, effects| state.begin_inspection(id, effects.now))
            else {
                return Ok(());
            };
            let inspected = inspect_reserved(data_dir, candidate);
            let complete_chunk = inspected.as_ref().ok().and_then(Option::clone);
            shared.catalogue.change(|state, effects| state.end_inspection(id, task, complete_chunk, effects));
            inspected.map(drop)
        }
        Inspection::Other => Ok(()),
    }
}

/// Moves a corrupt directory to quarantine, or returns the record of a complete chunk. The caller has reserved the id.
fn inspect_reserved(data_dir: &OpenDir, candidate: &Candidate) -> io::Result<Option<Record>> {
    match scan::inspect(&data_dir.disk, data_dir.dir, candidate) {
        Inspection::Chunk(record) => Ok(Some(record)),
        Inspection::Damaged(reason) if data_dir.is_owned() => {
            tracing::warn!(chunk = hex_id(&candidate.id), %reason, "a corrupt chunk directory is moved aside");
            data_dir.quarantine_durably(&candidate.id, &candidate.path).map(|()| None)
        }
        Inspection::Damaged(_) | Inspection::Other => Ok(None),
    }
}

/// Handles the error of a chunk's check. Hides the chunk as corrupt or unavailable, unless the error is unrelated to
/// its files. Returns whether this call hid the chunk.
pub(crate) fn report(
    shared: &SharedContext,
    data_dir: &OpenDir,
    ready_chunk: &Arc<ReadyChunk>,
    error: &io::Error,
) -> bool {
    let record = ready_chunk.record();
    if !io_errors::is_path_error(error) {
        tracing::warn!(chunk = hex_id(&record.id), %error, "cannot check a chunk; keeping it");
        return false;
    }

    let reason = error.to_string();
    let redownload = descriptor_from_manifest(data_dir, &record);
    let refetch = redownload.is_some();
    let message = reason.clone();
    let (was_ready, what) = if io_errors::proves_corruption(error) {
        let was_ready =
            shared.catalogue.change(|state, effects| state.damaged(record.id, message, redownload, effects));
        (was_ready, "a chunk is corrupt")
    } else {
        // If the lengths are right, only the contents could not be read.
        let has_all_files = scan::check(&data_dir.disk, &record).is_ok();
        let defect = if has_all_files { Defect::Unreadable } else { Defect::Missing };
        let was_ready = shared
            .catalogue
            .change(|state, effects| state.mark_unavailable(record.id, message, defect, redownload, effects));
        (was_ready, "a chunk is missing on disk, and is hidden until its files return")
    };
    if was_ready {
        tracing::warn!(chunk = hex_id(&record.id), reason, refetch, "{what}");
    }
    was_ready
}

/// Returns a request to download the chunk again, with the URLs and digests in its manifest.
fn descriptor_from_manifest(data_dir: &OpenDir, record: &Record) -> Option<WantedChunk> {
    // A chunk that another program wrote has no manifest. A file with that name may contain anything.
    if record.foreign_path.is_some() {
        return None;
    }
    let manifest = Manifest::read(&data_dir.disk, &record.path()).ok()?;
    let spec = |file: &ManifestFile| {
        Some(FileSpec {
            name: file.name.clone(),
            url: Url::parse(file.url.as_ref()?).ok()?,
            size: Some(file.size),
            sha256: None,
            sum: Some(file.sum),
        })
    };
    let chunk = CheckedChunk {
        id: manifest.id,
        dataset_id: manifest.dataset_id,
        block_range: manifest.block_range.clone(),
        files: manifest.files.iter().map(spec).collect::<Option<Vec<_>>>()?,
    };
    Some(WantedChunk { chunk: Arc::new(chunk), priority: Priority::default() })
}
