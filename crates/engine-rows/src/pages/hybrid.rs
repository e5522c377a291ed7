//! Parquet's hybrid of run-length encoding and bit packing, which holds definition levels and dictionary ids.

/// Bit-packed values come in groups of this many.
const GROUP: usize = 8;

/// A value is read from the eight bytes at its first bit, so a group needs this many after its start.
const GROUP_BYTES_MAX: usize = 32 + 8;

/// An unsigned integer that holds the decoded values.
pub(super) trait Word: Copy + Default + Ord + Into<u32> {
    /// Drops the bits that do not fit.
    fn truncated(value: u64) -> Self;
}

macro_rules! word {
    ($($type:ty)*) => {$(
        impl Word for $type {
            #[expect(clippy::cast_possible_truncation, reason = "that is its job")]
            fn truncated(value: u64) -> $type {
                value as $type
            }
        }
    )*};
}

word!(u8 u16 u32);

/// Decodes `count` values of `width` bits. Returns `None` if the bytes end early, or if `W` is too narrow.
pub(super) fn decode<W: Word>(mut bytes: &[u8], width: usize, count: usize) -> Option<Vec<W>> {
    if width > 8 * size_of::<W>() {
        return None;
    }

    let mut values = Vec::with_capacity(count + GROUP);
    while values.len() < count {
        let header = read_header(&mut bytes)?;
        let missing = count - values.len();
        if header & 1 == 0 {
            let value = bytes.split_off(..width.div_ceil(8))?;
            let value = value.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte));
            values.resize(values.len() + missing.min(header >> 1), W::truncated(value));
            continue;
        }

        // Some writers leave out the padding of the last group.
        let groups = (header >> 1).min(missing.div_ceil(GROUP));
        if bytes.len() * 8 < missing.min(groups * GROUP) * width {
            return None;
        }
        unpack(bytes, width, groups, &mut values);
        bytes = bytes.get(groups * width..).unwrap_or_default();
    }
    values.truncate(count);
    Some(values)
}

/// Returns whether the first run repeats a `value` of one byte at least `count` times.
pub(super) fn is_one_run(mut bytes: &[u8], value: u8, count: usize) -> bool {
    read_header(&mut bytes).is_some_and(|header| header & 1 == 0 && header >> 1 >= count)
        && bytes.first() == Some(&value)
}

fn read_header(bytes: &mut &[u8]) -> Option<usize> {
    u32::try_from(read_varint(bytes)?).ok().map(|header| header as usize)
}

pub(super) fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// With a constant width, each value is a load, a shift and a mask.
fn unpack<W: Word>(bytes: &[u8], width: usize, groups: usize, values: &mut Vec<W>) {
    macro_rules! by_width {
        ($($width:literal)*) => {
            match width {
                $($width => unpack_groups(bytes, $width, groups, values),)*
                _ => unpack_groups(bytes, width, groups, values),
            }
        };
    }
    by_width!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17);
}

#[expect(clippy::inline_always, reason = "each caller has another constant width")]
#[inline(always)]
fn unpack_groups<W: Word>(bytes: &[u8], width: usize, groups: usize, values: &mut Vec<W>) {
    let mask = (1 << width) - 1;
    let mut padded = [0; GROUP_BYTES_MAX];
    for group in 0..groups {
        let rest = bytes.get(group * width..).unwrap_or_default();
        let packed = rest.first_chunk().unwrap_or_else(|| {
            padded.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
            &padded
        });

        let unpacked: [W; GROUP] = std::array::from_fn(|index| {
            let bit = index * width;
            let word =
                packed.get(bit / 8..).and_then(<[u8]>::first_chunk).map_or(0, |it| u64::from_le_bytes(*it));
            W::truncated(word >> (bit % 8) & mask)
        });
        values.extend_from_slice(&unpacked);
    }
}
