//! `Entry`: the catalogue's desired and actual state of a chunk that is not ready for readers, because it is being
//! downloaded or removed.
//!
//! A chunk is *wanted* from its request until its deletion. The request's *descriptor* lists its files and their
//! URLs. *Staged parts* are a partial download. A *hidden copy* is a published directory that readers no longer find,
//! and an *intent* is the journal record that hides it.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::assignment::Priority;
use crate::cancel::CancelToken;
use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::progress::StagingProgress;
use crate::catalogue::queue::{QueueKey, UNKNOWN_BYTES};
use crate::data_chunk::{BlockRange, ChunkId, DatasetId, hex_id};
use crate::download_error::DownloadError;
use crate::file_spec::CheckedChunk;
use crate::on_disk::record::{HideReason, Record};

/// A chunk that is wanted, with its priority.
#[derive(Debug, Clone)]
pub(crate) struct WantedChunk {
    pub(crate) chunk: Arc<CheckedChunk>,
    pub(crate) priority: Priority,
}

impl WantedChunk {
    /// Returns the size of the chunk, if the descriptor has the size of every file.
    pub(crate) fn bytes(&self) -> Option<u64> {
        self.chunk.files.iter().map(|file| file.size).sum()
    }

    /// Adds the sizes and digests that an earlier descriptor of the chunk has and this one lacks.
    pub(crate) fn with_checks_of(mut self, earlier_chunk: &CheckedChunk) -> WantedChunk {
        if earlier_chunk.has_more_checks_than(&self.chunk) {
            let files = &mut Arc::make_mut(&mut self.chunk).files;
            for (file, earlier_file) in files.iter_mut().zip(&earlier_chunk.files) {
                file.size = file.size.or(earlier_file.size);
                file.sha256 = file.sha256.or(earlier_file.sha256);
                file.sum = file.sum.max(earlier_file.sum);
            }
        }
        self
    }
}

/// A chunk that is being added or removed.
#[derive(Debug, Default)]
pub(crate) struct Entry {
    /// `None` for staged parts of a chunk whose descriptor is not known.
    pub(crate) content: Option<Content>,
    /// The desired state: `Some` if the chunk is wanted, `None` if it is to be removed.
    pub(crate) wanted: Option<WantedChunk>,
    pub(crate) actual: ActualState,
    /// The number of consecutive failed attempts.
    pub(crate) attempts: u32,
    pub(crate) error: Option<DownloadError>,
    /// Whether the chunk was requested with new URLs during a download. If that download fails, the new URLs are tried
    /// without a backoff.
    pub(crate) is_refreshed: bool,
    /// Whether the request headers were replaced during a download. If the source rejects that download, the new
    /// headers are tried without a backoff.
    pub(crate) has_new_headers: bool,
    /// When the chunk was requested, which determines its position in the queue.
    pub(crate) arrived: Duration,
    /// The earliest time for the next attempt.
    pub(crate) not_before: Duration,
    /// The chunk's staged parts, if there are any.
    pub(crate) staged: Option<StagedParts>,
    /// The hidden copy, if there is one. It ends up removed, visible again, or replaced by a download.
    pub(crate) copy: Option<HiddenCopy>,
    /// The size for which the last attempt lacked disk space. Used if the descriptor has no size.
    pub(crate) needed_bytes: Option<u64>,
}

/// Staged parts of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StagedParts {
    /// The data directory with the parts.
    pub(crate) dir: u16,
    /// Bytes that need not be downloaded again.
    pub(crate) done_bytes: u64,
    /// The space that the files take on the disk. They may be allocated in full from the start.
    pub(crate) taken_bytes: u64,
}

/// A published chunk that is hidden.
#[derive(Debug, Clone)]
pub(crate) struct HiddenCopy {
    pub(crate) record: Record,
    /// The chunk in memory, which exists only while it is pinned.
    pub(crate) pinned: Weak<ReadyChunk>,
    /// Set if the files must be checked before the chunk becomes visible again.
    pub(crate) defect: Option<Defect>,
}

/// A known or suspected defect of a published chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defect {
    /// Files were missing.
    Missing,
    /// The files had the right lengths, but reading them failed. A recheck must read them in full.
    Unreadable,
    /// The contents are corrupt. A recheck must read them in full.
    Damaged,
}

impl Defect {
    /// Returns the reason that the index records for this defect.
    pub(crate) fn hidden(self) -> HideReason {
        if self == Defect::Damaged { HideReason::Damaged } else { HideReason::Away }
    }
}

/// The immutable content that an id identifies. It must not change while any part of the chunk is on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) dataset_id: DatasetId,
    pub(crate) block_range: BlockRange,
    /// File names, sorted and joined by `/`.
    pub(crate) names: Arc<str>,
}

/// The actual state of a chunk that is not ready.
#[derive(Debug, Default)]
pub(crate) enum ActualState {
    /// Nothing is here, or only staged parts. A wanted chunk waits in the queue.
    #[default]
    Nothing,
    /// A download is running. It is idle while it waits for its source.
    Staging { task: u64, cancel: CancelToken, progress: Arc<StagingProgress>, is_idle: bool },
    /// `Entry::copy` is to be deleted or, if it is corrupt, moved to quarantine. This begins when the last pin is
    /// dropped and the intent is on disk.
    Retired { why: HideReason, is_recorded: bool },
    /// Unavailable: `Entry::copy` was missing, unreadable or corrupt, and will be checked again.
    Away,
    /// Files are being removed. If `why` is set, they are those of `Entry::copy`, which is hidden for that reason.
    /// Otherwise they are staged parts.
    Removing { task: u64, why: Option<HideReason> },
}

impl Entry {
    pub(crate) fn new(actual: ActualState, now: Duration) -> Entry {
        Entry { actual, arrived: now, ..Entry::default() }
    }

    /// Returns an entry for a published chunk that was just hidden, or was hidden at startup.
    pub(crate) fn of(copy: HiddenCopy, actual: ActualState, now: Duration) -> Entry {
        Entry { content: Some(Content::of_record(&copy.record)), copy: Some(copy), ..Entry::new(actual, now) }
    }

    /// Returns the chunk's key in the download queue, which is valid until the entry changes.
    pub(crate) fn queue_key(&self, id: ChunkId) -> QueueKey {
        let wanted = self.wanted.as_ref();
        let bytes = wanted.and_then(WantedChunk::bytes).unwrap_or(UNKNOWN_BYTES);
        let staged = self.staged.map_or(0, |staged| staged.done_bytes);
        let priority = wanted.map_or_default(|wanted| wanted.priority);
        QueueKey::new(priority, self.arrived, bytes.saturating_sub(staged), id)
    }

    /// Returns whether the chunk becomes ready as soon as its files are back.
    pub(crate) fn may_come_back(&self) -> bool {
        self.copy.is_some() && (matches!(self.actual, ActualState::Away) || self.is_waiting())
    }

    /// Returns the id of the task that is running for the chunk.
    pub(crate) fn task(&self) -> Option<u64> {
        match self.actual {
            ActualState::Staging { task, .. } | ActualState::Removing { task, .. } => Some(task),
            ActualState::Nothing | ActualState::Retired { .. } | ActualState::Away => None,
        }
    }

    /// Returns the record of the hidden published chunk, and the reason why it is hidden.
    pub(crate) fn hidden(&self) -> Option<(&Record, HideReason)> {
        let copy = self.copy.as_ref()?;
        let why = match self.actual {
            ActualState::Retired { why, .. } | ActualState::Removing { why: Some(why), .. } => why,
            _ => copy.defect?.hidden(),
        };
        Some((&copy.record, why))
    }

    /// Returns whether the chunk is in the download queue: it is wanted, and no task is running for it.
    pub(crate) fn is_waiting(&self) -> bool {
        self.wanted.is_some() && matches!(self.actual, ActualState::Nothing)
    }
}

impl Content {
    pub(crate) fn of_record(record: &Record) -> Content {
        Content {
            dataset_id: record.dataset_id,
            block_range: record.block_range.clone(),
            names: Arc::clone(&record.names),
        }
    }

    pub(crate) fn of(chunk: &CheckedChunk) -> Content {
        let names: Vec<&str> = chunk.files.iter().map(|file| file.name.as_str()).collect();
        Content {
            dataset_id: chunk.dataset_id,
            block_range: chunk.block_range.clone(),
            names: names.join("/").into(),
        }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Content { dataset_id, block_range: BlockRange { start, end }, names } = self;
        write!(f, "blocks {start}..{end} of dataset {} with files {names}", hex_id(dataset_id))
    }
}
