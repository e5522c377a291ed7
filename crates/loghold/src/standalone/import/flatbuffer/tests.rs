//! Tests the bounds checks of the `FlatBuffers` reader: each out-of-range offset or length has its own error.
//!
//! The tests of `assignment` cover a real schema.

use super::*;

/// Returns a `FlatBuffers` buffer whose root table has one field, in vtable slot 0. The field points to a vector: the
/// length `len`, followed by `body`.
fn with_vector(len: u32, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(10u32.to_le_bytes());
    // The vtable: it has 6 bytes, the table has 8, and the field begins at byte 4 of the table.
    bytes.extend([6, 0, 8, 0, 4, 0]);
    // The table: its vtable begins 6 bytes before it, and its field points 4 bytes further.
    bytes.extend(6i32.to_le_bytes());
    bytes.extend(4u32.to_le_bytes());
    bytes.extend(len.to_le_bytes());
    bytes.extend(body);
    bytes
}

fn text_of(bytes: &[u8]) -> ReadResult<Option<&str>> {
    root(bytes)?.string(0, 100)
}

#[test]
fn a_text_is_read_and_an_absent_field_is_none() {
    let bytes = with_vector(3, b"abc");
    assert_eq!(text_of(&bytes), Ok(Some("abc")));
    assert_eq!(root(&bytes).unwrap().string(1, 100), Ok(None));
}

#[test]
fn a_length_beyond_the_end_is_an_error_and_no_shorter_text() {
    for len in [4, 100, u32::MAX] {
        let problem = text_of(&with_vector(len, b"abc")).unwrap_err();
        assert!(problem.contains(&format!("declares {len} elements")), "{problem}");
    }
    // Two bytes hold one `u16`, but only half of a table offset.
    let bytes = with_vector(1, &[7, 0]);
    assert_eq!(root(&bytes).unwrap().u16_vector(0).unwrap().unwrap().iter_u16().collect::<Vec<_>>(), [7]);
    assert!(root(&bytes).unwrap().table_vector(0).unwrap_err().contains("declares 1 elements"));
}

#[test]
fn a_text_that_is_too_long_or_not_utf_8_is_an_error() {
    assert!(root(&with_vector(3, b"abc")).unwrap().string(0, 2).unwrap_err().contains("longer than 2 bytes"));
    assert!(text_of(&with_vector(2, &[0xc3, 0x28])).unwrap_err().contains("not UTF-8"));
}

#[test]
fn a_reference_that_leads_nowhere_is_an_error() {
    for target in [0, 22, 23, u32::MAX] {
        let mut bytes = with_vector(0, &[]);
        assert_eq!(bytes.len(), 22);
        bytes[..4].copy_from_slice(&target.to_le_bytes());
        let problem = root(&bytes).unwrap_err();
        assert!(problem.contains("the reference at byte 0 points outside"), "{target}: {problem}");
    }
}

#[test]
fn a_field_list_outside_the_buffer_is_an_error() {
    for offset in [11i32, -100, i32::MIN, i32::MAX] {
        let mut bytes = with_vector(0, &[]);
        bytes[10..14].copy_from_slice(&offset.to_le_bytes());
        assert!(root(&bytes).is_err(), "{offset}");
    }
    for len in [0u8, 3, 5, 200] {
        let mut bytes = with_vector(0, &[]);
        bytes[4] = len;
        assert!(root(&bytes).unwrap_err().contains("invalid length"), "{len}");
    }
}
