//! JSON documents that end in their own checksum: the data manager's chunk manifests and lease files. The last field,
//! `check`, is a CRC-32, which reveals a torn or corrupt file. A few lines of script can verify it.

use serde::Serialize;

use crate::text::quoted;

/// The bytes around the checksum, which is the last field of the document.
const CHECK_BEFORE: &[u8] = b",\n  \"check\": \"";

const CHECK_AFTER: &[u8] = b"\"\n}\n";

/// Returns the document as pretty-printed JSON with its checksum. The encoding is deterministic.
pub(crate) fn encode_with_sum(document: &impl Serialize) -> Vec<u8> {
    let mut bytes = serde_json::to_vec_pretty(document).expect("numbers, strings and lists become JSON");
    // Removes the closing brace, so that the checksum can be appended as the last field.
    bytes.truncate(bytes.len().saturating_sub(b"\n}".len()));
    let sum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(CHECK_BEFORE);
    bytes.extend_from_slice(format!("{sum:08x}").as_bytes());
    bytes.extend_from_slice(CHECK_AFTER);
    bytes
}

/// Verifies the checksum. It covers every byte before the comma in front of it, so that other programs can
/// compute it too.
pub(crate) fn check_sum(bytes: &[u8]) -> Result<(), String> {
    let no_check_field = "it does not end in the field `check`: it is truncated, or another program wrote it";
    let rest = bytes.strip_suffix(CHECK_AFTER).ok_or(no_check_field)?;
    let (rest, stored_sum) = rest.split_last_chunk::<8>().ok_or(no_check_field)?;
    let covered = rest.strip_suffix(CHECK_BEFORE).ok_or(no_check_field)?;
    let sum = format!("{:08x}", crc32fast::hash(covered));
    if stored_sum == sum.as_bytes() {
        Ok(())
    } else {
        Err(format!(
            "its checksum is {sum}, but its `check` says {}",
            quoted(&String::from_utf8_lossy(stored_sum))
        ))
    }
}
