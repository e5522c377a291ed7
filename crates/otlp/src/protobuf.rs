//! Scans the fields of a protobuf message without decoding them.

/// `prost` rejects messages that are nested deeper than this.
const DEPTH_MAX: usize = 101;

/// Consumes the next field. Returns its number and, if it is length-delimited, its content. Group start and end tags
/// count as fields without content. Returns `None` for malformed input.
pub(crate) fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Option<&'a [u8]>)> {
    let key = varint(rest)?;
    let number = key >> 3;
    let wire_type = key & 7;
    if number == 0 {
        return None;
    }
    let len = match wire_type {
        0 => varint(rest).map(|_| 0)?,
        1 => 8,
        2 => usize::try_from(varint(rest)?).ok()?,
        3 | 4 => 0,
        5 => 4,
        _ => return None,
    };
    let content = rest.split_off(..len)?;
    Some((number, (wire_type == 2).then_some(content)))
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Counts the length-delimited fields at all depths, up to `count_max + 1`. Strings are scanned as if they were
/// messages, which can only overcount.
pub(crate) fn count_nested_fields(message: &[u8], count_max: usize) -> usize {
    fn add(mut rest: &[u8], depth_left: usize, remaining: &mut usize) {
        while *remaining > 0
            && let Some((_, content)) = next_field(&mut rest)
        {
            if let Some(content) = content
                && let Some(depth_left) = depth_left.checked_sub(1)
            {
                *remaining -= 1;
                add(content, depth_left, remaining);
            }
        }
    }
    let mut remaining = count_max + 1;
    add(message, DEPTH_MAX, &mut remaining);
    count_max + 1 - remaining
}
