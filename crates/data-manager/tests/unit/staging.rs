//! Tests of staged files on a simulated disk. The tests write the data themselves, without a source. A
//! failure here means a stop that waits for data that nobody will use.

use host::sim::SimDisk;
use url::Url;

use super::*;
use crate::digest::segment_len;

const LEN: u64 = 3 << 20;

fn chunk() -> CheckedChunk {
    let url = Url::parse("https://data.example/a").unwrap();
    let file = FileSpec {
        name: "a.parquet".to_string(),
        url,
        size: Some(LEN),
        sha256: None,
        sum: Some(Checksum::Blake3([1; 32])),
    };
    CheckedChunk { id: [3; 32], dataset_id: [1; 32], block_range: 0..10, files: vec![file] }
}

fn disk() -> Disk {
    let disk = SimDisk::new(1).disk();
    disk.create_dir_all(Path::new(layout::STAGING)).unwrap();
    disk
}

/// Writes this many segments, and their lines in the part map.
fn stage(staging: &Staging, algorithm: Algorithm, segments: u64) {
    staging.record_object(0, LEN, None).unwrap();
    for index in 0..segments {
        let len = segment_len(index, LEN);
        let bytes = vec![7; usize::try_from(len).unwrap()];
        let mut gathered = Blocks::new(bytes.len(), index * (1 << 20));
        assert_eq!(gathered.take(&bytes), bytes.len());
        staging.write(0, &gathered, WriteMode::Direct).unwrap();
        let mut hasher = SegmentHasher::new(algorithm, index, LEN);
        hasher.update(&bytes);
        staging.segment_done(0, index, len, &hasher.finish().unwrap()).unwrap();
    }
    staging.flush_part_map().unwrap();
}

#[test]
fn what_is_staged_is_done_as_far_as_its_part_map_says_however_long_its_files_are() {
    for (digest, segments, done) in
        [(Some([1; 32]), 0, 0), (Some([1; 32]), 2, 2 << 20), (None, 2, 0), (None, 3, LEN)]
    {
        let disk = disk();
        let mut chunk = chunk();
        chunk.files[0].sum = digest.map(Checksum::Blake3);
        let open = || Staging::open(&disk, &chunk, &CancelToken::default()).unwrap();
        let (staging, _) = open();
        stage(&staging, chunk.files[0].algorithm(), segments);
        let path = staging.path.clone();
        assert_eq!(disk.stat(&path.join("a.parquet")).unwrap().len, LEN);
        assert_eq!(inspect(&disk, &path).unwrap().0, done, "{segments} segments, digest {digest:?}");
        assert_eq!(open().1[0].done_bytes(), done, "and no more is taken up");
        disk.remove_file(&path.join("a.parquet")).unwrap();
        assert_eq!(inspect(&disk, &path).unwrap().0, 0, "of a file that is gone nothing is");
    }
}

/// Older versions stored a BLAKE3 hash of every segment.
#[test]
fn segments_are_taken_up_whichever_way_their_sums_were_made() {
    let disk = disk();
    let mut chunk = chunk();
    chunk.files[0].sum = None;
    let open = || Staging::open(&disk, &chunk, &CancelToken::default()).unwrap();
    let sums = [Algorithm::Xxh3, Algorithm::Blake3].map(|noted| {
        let (staging, _) = open();
        stage(&staging, noted, segment_count(LEN));
        let plan = open().1.remove(0);
        assert_eq!(plan.done_bytes(), LEN, "{noted:?}");
        discard(&disk, &chunk.id).unwrap();
        plan.sum(Algorithm::Xxh3)
    });
    assert!(sums[0].is_some() && sums[0] == sums[1], "{sums:?}");
}

#[test]
fn a_stop_does_not_wait_until_what_is_staged_was_read_and_leaves_it() {
    let disk = disk();
    let chunk = chunk();
    let open = |cancel: &CancelToken| Staging::open(&disk, &chunk, cancel).unwrap();
    let (staging, _) = open(&CancelToken::default());
    stage(&staging, Algorithm::Blake3, segment_count(LEN));
    drop(staging);
    let stopped = CancelToken::default();
    stopped.cancel();
    assert_eq!(open(&stopped).1[0].done_bytes(), 0, "nothing is read any more");
    assert_eq!(open(&CancelToken::default()).1[0].done_bytes(), LEN, "the next try finds all of it");
}

#[test]
fn a_stop_does_not_wait_until_a_body_of_unknown_length_was_read_again() {
    let disk = disk();
    let (staging, _) = Staging::open(&disk, &chunk(), &CancelToken::default()).unwrap();
    stage(&staging, Algorithm::Blake3, segment_count(LEN));
    let stop = CancelToken::default();
    let values = staging.hash_all(0, Algorithm::Xxh3, LEN, &stop).unwrap().expect("nobody stops it");
    assert_eq!(u64::try_from(values.len()), Ok(segment_count(LEN)));
    assert_eq!(Some(values[1]), staging.hash_segment(0, Algorithm::Xxh3, 1, LEN).unwrap());
    stop.cancel();
    assert_eq!(staging.hash_all(0, Algorithm::Xxh3, LEN, &stop).unwrap(), None);
}
