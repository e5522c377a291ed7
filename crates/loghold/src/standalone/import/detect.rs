//! Detects the format of a file by its first bytes.

use cli::args::ImportFormat;

/// An uncompressed SQD assignment (a `FlatBuffers` list of each worker's chunks) begins with offsets, so it has a zero
/// byte within this many bytes. Text has none.
const OFFSETS_BYTES: usize = 16;

/// Returns the format of a chunk list: any text counts as a JSON manifest, even if it is invalid, and anything binary
/// as an SQD assignment of chunks to workers.
pub(crate) fn detect(bytes: &[u8]) -> ImportFormat {
    let is_binary = bytes.is_empty()
        || bytes.starts_with(&[0x1f, 0x8b])
        || bytes.iter().take(OFFSETS_BYTES).any(|byte| *byte == 0);
    if is_binary { ImportFormat::Assignment } else { ImportFormat::Manifest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_a_manifest_and_the_rest_an_assignment() {
        assert_eq!(detect(b"// made by hand\n{\"name\": \"caf\xe9\"}"), ImportFormat::Manifest);
        assert_eq!(detect(b" \n{\"files\": []}"), ImportFormat::Manifest);
        assert_eq!(detect(b"\xef\xbb\xbf[]"), ImportFormat::Manifest);
        assert_eq!(detect(&[0x1f, 0x8b, 8, 0]), ImportFormat::Assignment);
        // A `FlatBuffers` file may begin with the byte of `{`, and must still be detected as binary.
        assert_eq!(detect(&[b'{', 0, 0, 0xff, 0xfe]), ImportFormat::Assignment);
        assert_eq!(detect(b""), ImportFormat::Assignment);
    }
}
