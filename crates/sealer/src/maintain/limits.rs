//! `Limits`: the largest size and time span of a merged chunk. Retention drops whole chunks, so each chunk must be a
//! small fraction of the retained data.
//!
//! Only the keeper knows a table's retention settings. It writes the limits to a file in the store, so that an
//! on-demand compaction obeys them too.

use std::time::Duration;

use chunk_store::{Error, Store};
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::maintain::retention_clock::millis;
use crate::plan::upkeep::{Expiry, Upkeep};

/// The limits of a merged chunk are the table's retention size and retention age, each divided by this.
pub(crate) const RETENTION_DIVISOR: u32 = 10;

const LIMITS_FILE: &str = "upkeep/limits.json";
const LIMITS_FILE_BYTES_MAX: u64 = 1024;

/// The limits of one merged chunk. `u64::MAX` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limits {
    pub(crate) bytes_max: u64,
    pub(crate) span_ms_max: u64,
}

/// Returns the table's retention limits, as the store's last keeper applied them. They are computed back from the
/// stored limits for one chunk, so rounding may make them slightly stricter.
///
/// # Errors
/// [`Error::Store`], [`Error::Damaged`].
pub fn last_bounds(store: &Store) -> Result<Vec<Expiry>, Error> {
    let Limits { bytes_max, span_ms_max } = Limits::read(store)?;
    let table_limit =
        |chunk_limit: u64| chunk_limit.checked_mul(RETENTION_DIVISOR.into()).filter(|limit| *limit > 0);
    let age = table_limit(span_ms_max).map(|ms| Expiry::Age(Duration::from_millis(ms)));
    Ok(age.into_iter().chain(table_limit(bytes_max).map(Expiry::Bytes)).collect())
}

impl Limits {
    pub(crate) const NONE: Limits = Limits { bytes_max: u64::MAX, span_ms_max: u64::MAX };

    /// Derives the limits from a table's retention settings.
    pub(crate) fn of(upkeep: &Upkeep) -> Limits {
        Limits {
            bytes_max: upkeep.bytes_max().map_or(u64::MAX, |bytes| bytes / u64::from(RETENTION_DIVISOR)),
            span_ms_max: upkeep.age_max().map_or(u64::MAX, |age| millis(age / RETENTION_DIVISOR)),
        }
    }

    /// Lowers the size limit to `bytes_max`, if it is higher.
    pub(crate) fn at_most(self, bytes_max: u64) -> Limits {
        Limits { bytes_max: self.bytes_max.min(bytes_max), ..self }
    }

    pub(crate) fn read(store: &Store) -> Result<Limits, Error> {
        let Some(bytes) = store.place().get(LIMITS_FILE, LIMITS_FILE_BYTES_MAX)? else {
            return Ok(Limits::NONE);
        };
        Error::skip_corrupt(LIMITS_FILE, Format::new("limits file", 1).decode(&bytes))?.ok_or_else(|| {
            Error::damaged(LIMITS_FILE, "it is corrupt; maintenance rewrites it at its next start")
        })
    }

    pub(crate) fn write(self, store: &Store) -> Result<(), Error> {
        if self == Limits::NONE {
            return store.place().remove(LIMITS_FILE);
        }
        store.place().put(LIMITS_FILE, serde_json::to_vec(&self).expect("numbers become JSON").into())
    }
}
