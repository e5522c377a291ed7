//! Updates what a log knows about its [sources](crate::Sources), without an append.
//!
//! A *source* is an input, such as a file, whose progress the log stores so that an interrupted load can resume. A
//! *span*
//! says which records of a source were appended under which ids. A *label* is opaque bytes that the caller stores with
//! a source.

use crate::control::Control;
use crate::error::Error;
use crate::ids::TransId;
use crate::log::Log;
use crate::sources::{SourceKey, SourceLabel, SourceSpan};

/// # Replication: the progress of sources
impl Log {
    /// Durably imports source progress from a predecessor log: `spans` describes records that were appended there.
    /// `is_incomplete` means that spans may be missing, see [`Sources::is_incomplete`](crate::Sources::is_incomplete).
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::append`].
    pub fn adopt_sources(&self, spans: Vec<SourceSpan>, is_incomplete: bool) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        let mut controls: Vec<Control> = spans.into_iter().map(Control::Source).collect();
        if is_incomplete {
            controls.push(Control::SourcesIncomplete);
        }
        if controls.is_empty() {
            return Ok(());
        }
        self.inner.commit.with_store(|store| store.commit_controls(controls))
    }

    /// Replaces the [labels](SourceLabel) of sources, and [adopts](Log::adopt_sources) `spans`, atomically and durably.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::append`].
    ///
    /// # Panics
    /// If a label is empty, or longer than [`SourceLabel::BYTES_MAX`].
    pub fn label_sources(
        &self,
        labels: &[(SourceKey, Vec<u8>)],
        spans: Vec<SourceSpan>,
    ) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        let stored_at = self.next_id().get();
        let mut controls = Vec::new();
        for (key, bytes) in labels {
            assert!((1..=SourceLabel::BYTES_MAX).contains(&bytes.len()), "a label has {} bytes", bytes.len());
            controls.extend(Control::of_label(*key, bytes, stored_at));
        }
        controls.extend(spans.into_iter().map(Control::Source));
        if controls.is_empty() {
            return Ok(());
        }
        self.inner.commit.with_store(|store| store.commit_controls(controls))
    }

    /// Durably marks the sources with records from `first` to `last` as [doubtful](crate::SourceProgress::is_doubtful)
    /// (possibly missing records). Call this if those records were trimmed, and their only other copy is lost.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::append`].
    pub fn doubt_sources(&self, first: TransId, last: TransId) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        let control = Control::SourcesInDoubt { first: first.get(), last: last.get() };
        self.inner.commit.with_store(|store| store.commit_control(control))
    }
}
