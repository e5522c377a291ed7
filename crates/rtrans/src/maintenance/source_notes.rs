//! Changes what a log remembers about its [sources](crate::Sources), without an append.

use crate::control::Control;
use crate::error::Error;
use crate::ids::TransId;
use crate::log::Log;
use crate::sources::SourceSpan;

impl Log {
    /// Stores spans whose records were appended to another log that this one continues, durably. `is_incomplete` says that
    /// there may be more, see [`Sources::is_incomplete`](crate::Sources::is_incomplete).
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and those of [`Log::append`].
    pub fn adopt_sources(&self, spans: Vec<SourceSpan>, is_incomplete: bool) -> Result<(), Error> {
        self.expect_controls()?;
        let mut controls: Vec<Control> = spans.into_iter().map(Control::Source).collect();
        controls.extend(is_incomplete.then_some(Control::SourcesIncomplete));
        if controls.is_empty() {
            return Ok(());
        }
        self.inner.commit.with_store(|store| store.note_all(controls))
    }

    /// Marks the sources that have records from `first` to `last` as [doubtful](crate::SourceProgress::is_doubtful),
    /// durably. Call it if those records were trimmed, and their only other copy is lost.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and those of [`Log::append`].
    pub fn doubt_sources(&self, first: TransId, last: TransId) -> Result<(), Error> {
        self.expect_controls()?;
        let control = Control::SourcesInDoubt { first: first.get(), last: last.get() };
        self.inner.commit.with_store(|store| store.note(control))
    }
}
