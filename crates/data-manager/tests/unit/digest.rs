//! Tests digests of files whose segments arrive in any order. They must equal the digest of the whole file,
//! and short, long or missing segments must not get a value.

use proptest::prelude::*;

use super::*;

const SMALL_SEGMENT: u64 = 2048;

fn bytes_of_len(len: u64) -> Vec<u8> {
    (0..len).map(|at| u8::try_from((at * 31 + at / 251) % 251).expect("below 251")).collect()
}

/// Returns the digest by segments of `segment_bytes`, hashed from the last to the first in pieces of
/// `piece_bytes`.
fn by_segments(bytes: &[u8], segment_bytes: u64, piece_bytes: usize) -> [u8; 32] {
    let file_len = u64::try_from(bytes.len()).expect("fits");
    let mut values: Vec<[u8; 32]> = bytes
        .chunks(usize::try_from(segment_bytes).expect("fits"))
        .enumerate()
        .rev()
        .map(|(index, segment)| {
            let index = u64::try_from(index).expect("fits");
            let mut hasher =
                SegmentHasher::with_segment_bytes(Algorithm::Blake3, index, file_len, segment_bytes);
            segment.chunks(piece_bytes).for_each(|piece| hasher.update(piece));
            match hasher.finish() {
                Some(Checksum::Blake3(value)) => value,
                other => panic!("the segment is whole, and not {other:?}"),
            }
        })
        .collect();
    values.reverse();
    root(&values)
}

#[test]
fn segments_of_two_kib_give_the_digest_of_the_whole_at_every_edge() {
    for len in
        [0, 1, 1023, 1024, 1025, 2047, 2048, 2049, 4095, 4096, 4097, 6144, 6149, 8192, 8193, 65_536, 70_001]
    {
        let bytes = bytes_of_len(len);
        assert_eq!(by_segments(&bytes, SMALL_SEGMENT, 700), *blake3::hash(&bytes).as_bytes(), "length {len}");
    }
}

#[test]
fn segments_of_full_size_give_the_digest_of_the_whole() {
    for len in [0, 1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1, 3 * SEGMENT_BYTES + 5] {
        let bytes = bytes_of_len(len);
        let whole = Checksum::Blake3(*blake3::hash(&bytes).as_bytes());
        assert_eq!(full_sum(Algorithm::Blake3, &bytes), Some(whole), "length {len}");
    }
}

fn full_sum(algorithm: Algorithm, bytes: &[u8]) -> Option<Checksum> {
    let len = u64::try_from(bytes.len()).expect("fits");
    let segments = bytes.chunks(1 << 20).zip(0..).map(|(segment, index)| {
        let mut hasher = SegmentHasher::new(algorithm, index, len);
        segment.chunks(300_007).for_each(|piece| hasher.update(piece));
        hasher.finish().expect("the segment is whole")
    });
    file_sum(algorithm, len, &segments.collect::<Vec<_>>())
}

/// The same output as `xxhsum -H2`, for the file or for the digests of its segments.
#[test]
fn an_xxh3_is_that_of_the_file_or_of_its_segments_in_their_order() {
    let xxh3 = |bytes: &[u8]| xxh3_128(bytes).to_be_bytes();
    assert_eq!(Checksum::Xxh3(xxh3(b"")).to_string(), "99aa06d3014798d86001c324468d497f");
    for len in [0, 1, 5000, SEGMENT_BYTES] {
        let bytes = bytes_of_len(len);
        assert_eq!(full_sum(Algorithm::Xxh3, &bytes), Some(Checksum::Xxh3(xxh3(&bytes))), "length {len}");
    }
    let bytes = bytes_of_len(2 * SEGMENT_BYTES + 5);
    let sums: Vec<u8> = bytes.chunks(1 << 20).flat_map(xxh3).collect();
    assert_eq!(sums.len(), 48);
    assert_eq!(full_sum(Algorithm::Xxh3, &bytes), Some(Checksum::Xxh3(xxh3(&sums))));
}

#[test]
fn a_segment_with_a_byte_too_few_or_too_many_has_no_value() {
    for (file_len, index, wanted) in [(5000, 0, 2048), (5000, 2, 904), (100, 0, 100)] {
        for (given, algorithm) in
            [wanted - 1, wanted + 1, 4 * SMALL_SEGMENT].into_iter().flat_map(in_both_ways)
        {
            let mut hasher = SegmentHasher::with_segment_bytes(algorithm, index, file_len, SMALL_SEGMENT);
            hasher.update(&bytes_of_len(given));
            assert_eq!(hasher.finish(), None, "{given} bytes for {wanted}");
        }
    }
}

fn in_both_ways<T: Copy>(of: T) -> [(T, Algorithm); 2] {
    [(of, Algorithm::Xxh3), (of, Algorithm::Blake3)]
}

#[test]
fn a_segment_past_the_end_has_no_length_and_no_value() {
    for (index, algorithm) in [3, 4, u64::MAX / SMALL_SEGMENT, u64::MAX].into_iter().flat_map(in_both_ways) {
        let mut hasher = SegmentHasher::with_segment_bytes(algorithm, index, 5000, SMALL_SEGMENT);
        assert_eq!(hasher.finish(), None);
        hasher.update(&[1]);
        assert_eq!(hasher.finish(), None);
        assert_eq!(segment_len(index, 5000), 0);
    }
}

#[test]
fn a_file_of_another_number_of_segments_has_no_digest() {
    for (sum, algorithm) in
        [(Checksum::Blake3([1; 32]), Algorithm::Blake3), (Checksum::Xxh3([1; 16]), Algorithm::Xxh3)]
    {
        assert_eq!(file_sum(algorithm, SEGMENT_BYTES, &[]), None);
        assert_eq!(file_sum(algorithm, SEGMENT_BYTES, &[sum, sum]), None);
        assert_eq!(file_sum(algorithm, SEGMENT_BYTES + 1, &[sum]), None);
        assert_eq!(file_sum(algorithm, 0, &[sum]), None);
        assert_eq!(file_sum(algorithm, SEGMENT_BYTES, &[sum]), Some(sum));
    }
    assert_eq!(file_sum(Algorithm::Xxh3, SEGMENT_BYTES, &[Checksum::Blake3([1; 32])]), None);
}

#[test]
fn the_longest_file_is_counted_without_overflow() {
    assert_eq!(segment_count(u64::MAX), 1 << 44);
    assert_eq!(segment_len((1 << 44) - 1, u64::MAX), SEGMENT_BYTES - 1);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_in_any_pieces_give_the_digest_of_the_whole(
        bytes in proptest::collection::vec(any::<u8>(), 0..20_000),
        piece_bytes in 1usize..3000,
        segment_power in 10u32..14,
    ) {
        let whole = *blake3::hash(&bytes).as_bytes();
        prop_assert_eq!(by_segments(&bytes, 1 << segment_power, piece_bytes), whole);
    }
}
