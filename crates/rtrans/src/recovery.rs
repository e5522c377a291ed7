//! `Recovery`: what was found and repaired when a log was opened. It lists everything that was cut off,
//! rebuilt, set back or given up.

use std::fmt;
use std::path::PathBuf;

use crate::error::Corruption;

/// What was found and repaired when a log was opened. It is empty after a clean close.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// An unfinished write at the end, which was cut off. Nothing in it had been acknowledged as durable.
    pub torn: Option<Torn>,
    /// Damage to records that had been durable. These records cannot be read; all others can.
    pub damaged: Vec<Corruption>,
    /// Derived files that were missing or suspect, and are rebuilt.
    pub rebuilt: Vec<PathBuf>,
    /// Consumers whose positions were after the last record, and were set back to it.
    pub clamped: Vec<Clamped>,
}

/// An unfinished write that was cut off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Torn {
    /// The file, relative to the log's directory.
    pub path: PathBuf,
    /// The new end of the log, in bytes.
    pub offset: u64,
    /// How many bytes after the new end were not empty.
    pub bytes: u64,
}

/// A consumer's position that was after the last record.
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
