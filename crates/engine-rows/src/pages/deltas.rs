//! Parquet's `DELTA_BINARY_PACKED` encoding, which holds record ids. The `parquet` crate's decoder panics on some damage.

use crate::pages::hybrid::read_varint;

/// Decodes `count` values. Returns `None` if the bytes are invalid, or hold another number of values.
pub(super) fn decode(mut bytes: &[u8], count: usize) -> Option<Vec<i64>> {
    let mut read_count = || usize::try_from(read_varint(&mut bytes)?).ok();
    let (block_values, miniblocks, stored_count) = (read_count()?, read_count()?, read_count()?);
    let miniblock_values = block_values.checked_div(miniblocks).filter(|it| *it > 0 && it % 8 == 0)?;
    if stored_count != count {
        return None;
    }

    let mut values = Vec::with_capacity(count);
    let mut value = read_zigzag(&mut bytes)?;
    values.extend((count > 0).then_some(value));
    while values.len() < count {
        let delta_min = read_zigzag(&mut bytes)?;
        for width in bytes.split_off(..miniblocks)?.iter().map(|width| usize::from(*width)) {
            // The widths of unused miniblocks are arbitrary.
            let wanted = miniblock_values.min(count - values.len());
            if wanted > 0 && (width > 64 || bytes.len() * 8 < wanted * width) {
                return None;
            }
            for index in 0..wanted {
                value = value.wrapping_add(delta_min).wrapping_add(bits_at(bytes, index * width, width));
                values.push(value);
            }
            bytes = bytes.get((miniblock_values / 8).saturating_mul(width)..).unwrap_or_default();
        }
    }
    Some(values)
}

fn read_zigzag(bytes: &mut &[u8]) -> Option<i64> {
    let value = read_varint(bytes)?;
    Some((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
}

/// Returns `width` bits, which are at most 64, from the bit at `start`.
#[expect(clippy::cast_possible_truncation, reason = "the mask has at most 64 bits")]
fn bits_at(bytes: &[u8], start: usize, width: usize) -> i64 {
    let covering = bytes.iter().skip(start / 8).take((start % 8 + width).div_ceil(8));
    let word = covering.rev().fold(0, |word, byte| word << 8 | u128::from(*byte));
    (word >> (start % 8) & ((1 << width) - 1)) as i64
}
