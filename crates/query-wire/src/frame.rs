//! Framing for the pipes. A frame is an 8-byte header with two little-endian 32-bit lengths, a JSON message, and a
//! binary payload.

use serde::Serialize;

/// A frame's header: the length of its JSON message, then the length of its payload.
#[derive(Clone, Copy, Debug)]
pub struct FrameHeader(pub usize, pub usize);

impl From<[u8; 8]> for FrameHeader {
    fn from(header: [u8; 8]) -> FrameHeader {
        let packed = u64::from_le_bytes(header);
        let length = |bits: u64| usize::try_from(bits & u64::from(u32::MAX)).unwrap_or(usize::MAX);
        FrameHeader(length(packed), length(packed >> 32))
    }
}

/// Encodes a frame's header and message. The caller must write `payload_len` bytes of payload after them.
pub fn encode_frame(message: &impl Serialize, payload_len: usize) -> Vec<u8> {
    let json = serde_json::to_vec(message).unwrap_or_default();
    [&(json.len() as u64 | (payload_len as u64) << 32).to_le_bytes()[..], &json].concat()
}
