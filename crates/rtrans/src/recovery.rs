//! `Recovery`: the report of crash recovery. It lists everything that was truncated, rebuilt, reset or found corrupt
//! when a log was opened.

use std::fmt;
use std::path::PathBuf;

use crate::error::Corruption;

/// What crash recovery found and repaired when a log was opened. Empty after a clean close.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// A torn write at the end of the log, which was truncated. Nothing in it had been acknowledged as durable.
    pub torn: Option<Torn>,
    /// Corruption in records that had been durable. These records cannot be read; all others can.
    pub damaged: Vec<Corruption>,
    /// Derived files that were missing or suspect, and are rebuilt.
    pub rebuilt: Vec<PathBuf>,
    /// Consumers whose positions were past the end of the log, and were reset to the last record.
    pub clamped: Vec<Clamped>,
}

/// A torn (incomplete) write that recovery truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Torn {
    /// The file, relative to the log's directory.
    pub path: PathBuf,
    /// The new end of the log, in bytes.
    pub offset: u64,
    /// The number of non-empty bytes after the new end.
    pub bytes: u64,
}

/// A consumer position that was past the end of the log, and that recovery moved back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clamped {
    /// The name of the consumer.
    pub name: String,
    /// The old position.
    pub from: u64,
    /// The new position; 0 is before the first record.
    pub to: u64,
}

impl Recovery {
    /// Returns true if nothing had to be repaired.
    pub fn is_clean(&self) -> bool {
        *self == Recovery::default()
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_clean() {
            return f.write_str("nothing to repair");
        }
        let mut parts = Vec::new();
        if let Some(torn) = &self.torn {
            let place = torn.path.display();
            parts.push(format!(
                "an unfinished write of {} bytes at byte {} of {place} was truncated",
                torn.bytes, torn.offset
            ));
        }
        parts.extend(self.damaged.iter().map(|damaged| format!("corrupt: {damaged}")));
        parts.extend(self.rebuilt.iter().map(|path| format!("{} is rebuilt", path.display())));
        parts.extend(self.clamped.iter().map(|clamped| {
            format!("consumer {} was at {} and is set back to {}", clamped.name, clamped.from, clamped.to)
        }));
        f.write_str(&parts.join("; "))
    }
}
