//! A frame has two lengths, a message as JSON, and bytes.

use serde::Serialize;

/// The lengths of a frame's message and of its bytes.
#[derive(Clone, Copy, Debug)]
pub struct Lengths(pub usize, pub usize);

impl From<[u8; 8]> for Lengths {
    fn from(start: [u8; 8]) -> Lengths {
        let both = u64::from_le_bytes(start);
        let length = |bits: u64| usize::try_from(bits & u64::from(u32::MAX)).unwrap_or(usize::MAX);
        Lengths(length(both), length(both >> 32))
    }
}

/// Returns a frame up to its bytes, which the caller sends after it.
pub fn frame(message: &impl Serialize, bytes: usize) -> Vec<u8> {
    let json = serde_json::to_vec(message).unwrap_or_default();
    [&(json.len() as u64 | (bytes as u64) << 32).to_le_bytes()[..], &json].concat()
}
