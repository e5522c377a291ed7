//! Finds the fields of a message of protobuf, without decoding them.

/// `prost` refuses messages that are nested more deeply.
const DEPTH_MAX: usize = 101;

/// Takes the next field off a message. Returns its number, and its content if it has a length. The marks of a group count as
/// fields without content.
pub(crate) fn next<'a>(rest: &mut &'a [u8]) -> Option<(u64, Option<&'a [u8]>)> {
    let key = Some(varint(rest)?).filter(|key| *key >= 8)?;
    let len = match key & 7 {
        0 => varint(rest).map(|_| 0)?,
        1 => 8,
        2 => usize::try_from(varint(rest)?).ok()?,
        3 | 4 => 0,
        5 => 4,
        _ => return None,
    };
    Some((key >> 3, Some(rest.split_off(..len)?).filter(|_| key & 7 == 2)))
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

/// Counts the fields with a length at all depths. A text is searched like a message, which can only count too many.
pub(crate) fn count(message: &[u8], count_max: usize) -> usize {
    fn add(mut rest: &[u8], depth_left: usize, left: &mut usize) {
        while *left > 0
            && let Some((_, content)) = next(&mut rest)
        {
            if let Some((content, depth_left)) = content.zip(depth_left.checked_sub(1)) {
                *left -= 1;
                add(content, depth_left, left);
            }
        }
    }
    let mut left = count_max + 1;
    add(message, DEPTH_MAX, &mut left);
    count_max + 1 - left
}
