//! The format of a lease file: a JSON document that ends in its checksum. A *lease* is a named, durable pin. It keeps
//! the listed chunks on disk, across restarts, until it expires or its owner releases it.

use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::data_chunk::{ChunkId, hex_id, parse_hex_id};
use crate::lease::{LEASE_CHUNKS_MAX, LIFETIMES, LeaseRecord, check_name, check_owner};
use crate::milliseconds::milliseconds;
use crate::on_disk::summed_json::{check_sum, encode_with_sum};

const FORMAT: Format = Format { name: "lease file", key: "format", newest: 1 };

#[derive(Serialize, Deserialize)]
struct Document {
    format: u32,
    name: String,
    owner: String,
    taken_unix_ms: u64,
    expires_unix_ms: u64,
    lifetime_ms: u64,
    chunks: Vec<String>,
}

/// Returns the contents of a lease's file.
pub(crate) fn encode(record: &LeaseRecord) -> Vec<u8> {
    encode_with_sum(&Document {
        format: FORMAT.newest,
        name: record.name.to_string(),
        owner: record.owner.clone(),
        taken_unix_ms: record.taken_ms,
        expires_unix_ms: record.expires_ms,
        lifetime_ms: record.lifetime_ms,
        chunks: record.chunks.iter().map(hex_id).collect(),
    })
}

/// Parses the file of the lease `name`. The error says what is wrong with the file.
pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<LeaseRecord, String> {
    check_sum(bytes)?;
    let document: Document = FORMAT.decode(bytes).map_err(|error| error.to_string())?;

    check_name(&document.name)?;
    check_owner(&document.owner)?;
    if document.name != name {
        return Err("it is the file of another lease".to_string());
    }
    if document.lifetime_ms > milliseconds(*LIFETIMES.end()) {
        return Err("its lifetime exceeds the limit".to_string());
    }

    if !(1..=LEASE_CHUNKS_MAX).contains(&document.chunks.len()) {
        return Err(format!(
            "it names {} chunks, and a lease has 1 to {LEASE_CHUNKS_MAX}",
            document.chunks.len()
        ));
    }
    let chunks: Option<Vec<ChunkId>> = document.chunks.iter().map(|id| parse_hex_id(id)).collect();
    let chunks = chunks.ok_or("an id in it is not 64 hex digits")?;
    if !chunks.is_sorted_by(|left, right| left < right) {
        return Err("its chunks are not sorted and unique".to_string());
    }

    Ok(LeaseRecord {
        name: document.name.into(),
        owner: document.owner,
        taken_ms: document.taken_unix_ms,
        expires_ms: document.expires_unix_ms,
        lifetime_ms: document.lifetime_ms,
        chunks: chunks.into(),
    })
}
