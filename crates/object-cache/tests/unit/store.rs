//! Tests of a store that is read through a cache.

use std::assert_matches;
use std::ops::Range;

use object_store::chunked::ChunkedStore;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStoreExt, WriteMultipart};
use parquet::data_type::Int64Type;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;

use super::*;
use crate::{CacheOptions, FRESH};

#[path = "store_waits.rs"]
mod waits;

/// Larger than a file that is fetched as a whole.
const SIZE: usize = (4 << 20) + 200_000;

/// Returns bytes that depend on their position.
fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at / 251 + at).to_le_bytes()[0]).collect()
}

/// Objects that are files below a directory, and never change.
#[derive(Debug)]
struct Directory(host::Disk);

impl Copies for Directory {
    fn find(&self, meta: &ObjectMeta) -> Option<crate::LocalCopy> {
        let file = self.0.open_file(meta.location.as_ref().as_ref()).ok()?;
        Some(crate::LocalCopy::new(file, ()))
    }

    fn meta(&self, location: &Path) -> Option<ObjectMeta> {
        let size = self.0.open_file(location.as_ref().as_ref()).ok()?.len().ok()?;
        let location = location.clone();
        let last_modified = chrono::DateTime::UNIX_EPOCH;
        Some(ObjectMeta { location, last_modified, size, e_tag: Some("here".into()), version: None })
    }
}

#[tokio::test]
async fn copies_are_read_alone_where_others_can_ask_the_store() {
    let home = tempfile::tempdir().unwrap();
    let cache = Cache::open(&home.path().join("cache"), CacheOptions::default()).unwrap();
    let disk = host::Disk::open(home.path()).unwrap();
    let write = |name: &str| {
        disk.create_file(name.as_ref()).unwrap().write_all_at(name.as_bytes(), 0).unwrap();
    };
    let bucket = Arc::new(InMemory::new());
    for name in ["first", "second"] {
        bucket.put(&Path::from(name), name.into()).await.unwrap();
    }
    let store = CachedStore::new(&cache, "copies", bucket).with_copies(Arc::new(Directory(disk.clone())));
    let store = store.copies_only();
    let read = async |name: &str| store.get(&Path::from(name)).await?.bytes().await;
    write("first");
    assert_eq!(read("first").await.unwrap(), "first");
    assert_matches!(read("second").await, Err(Error::NotFound { .. }));
    write("second");
    assert_eq!(read("second").await.unwrap(), "second");
    assert_eq!(cache.counters().source_bytes, 0);
}

#[tokio::test]
async fn the_first_answer_of_the_store_is_read_and_kept() {
    let home = tempfile::tempdir().unwrap();
    let cache = Cache::open(home.path(), CacheOptions::default()).unwrap();
    let bucket = Arc::new(InMemory::new());
    let bytes = content(SIZE);
    let location = Path::from("a");
    bucket.put(&location, bytes.clone().into()).await.unwrap();
    let store = CachedStore::new(&cache, "memory", bucket);
    let read = async |range: Option<GetRange>, expected: &[u8]| {
        let options = GetOptions { range, ..GetOptions::default() };
        let read = store.get_opts(&location, options).await.unwrap().bytes().await.unwrap();
        assert!(read == expected);
        cache.counters().source_bytes
    };
    let end = Some(GetRange::Suffix(70_000));
    let fetched = 70_000 + (32 << 10) - 1;
    assert_eq!(read(end.clone(), &bytes[SIZE - 70_000..]).await, fetched, "whole blocks are asked for");
    assert_eq!(read(end, &bytes[SIZE - 70_000..]).await, fetched);
    let begun = (SIZE as u64 - fetched).next_multiple_of(32 << 10) - (SIZE as u64 - fetched);
    assert_eq!(read(None, &bytes).await, SIZE as u64 + begun);
}

/// A bucket, and a store that reads it through a cache with a clock of its own.
struct Fixture {
    _home: tempfile::TempDir,
    bucket: Arc<InMemory>,
    source: Arc<ThrottledStore<ChunkedStore>>,
    clock: host::sim::ManualClock,
    cache: Cache,
    store: CachedStore,
}

impl Fixture {
    fn new(slow: Duration) -> Fixture {
        Fixture::in_pieces(slow, usize::MAX)
    }

    /// The bucket responds in pieces of this many bytes.
    fn in_pieces(slow: Duration, piece_bytes: usize) -> Fixture {
        let home = tempfile::tempdir().unwrap();
        let clock = host::sim::ManualClock::new(std::time::SystemTime::UNIX_EPOCH + Duration::from_hours(1));
        let disk = host::Disk::open(home.path()).unwrap();
        let cache = Cache::open_on(disk, clock.clock(), CacheOptions::default()).unwrap();
        let bucket = Arc::new(InMemory::new());
        let config = ThrottleConfig { wait_get_per_call: slow, ..ThrottleConfig::default() };
        let source = ThrottledStore::new(ChunkedStore::new(Arc::clone(&bucket) as _, piece_bytes), config);
        let source = Arc::new(source);
        let store = CachedStore::new(&cache, "memory", Arc::clone(&source) as _);
        Fixture { _home: home, bucket, source, clock, cache, store }
    }

    async fn put(&self, byte: u8, len: usize) {
        self.bucket.put(&"a".into(), vec![byte; len].into()).await.unwrap();
    }

    async fn read(&self, range: Range<u64>) -> Result<u8> {
        let bytes = self.store.get_range(&"a".into(), range.clone()).await?;
        assert_eq!(bytes.len() as u64, range.end - range.start);
        let first = bytes[0];
        assert!(bytes.iter().all(|byte| *byte == first), "two versions in one answer");
        Ok(first)
    }
}

#[tokio::test]
async fn a_range_gets_the_old_version_only_by_its_name_or_when_the_object_is_gone() {
    let fixture = Fixture::new(Duration::ZERO);
    let location = Path::from("a");
    fixture.put(1, 500_000).await;
    let if_match = fixture.store.head(&location).await.unwrap().e_tag;
    assert_eq!(fixture.read(400_000..500_000).await.unwrap(), 1);
    fixture.put(2, 500_001).await;
    fixture.clock.advance(FRESH);
    assert_eq!(fixture.read(400_000..500_000).await.unwrap(), 2);
    let named = GetOptions { if_match, ..GetOptions::default() };
    assert_eq!(fixture.store.get_opts(&location, named.clone()).await.unwrap().bytes().await.unwrap()[0], 1);
    fixture.bucket.delete(&location).await.unwrap();
    fixture.clock.advance(FRESH);
    assert_matches!(fixture.store.head(&location).await, Err(Error::NotFound { .. }));
    assert_eq!(fixture.read(400_000..500_001).await.unwrap(), 2);
    fixture.clock.advance(Duration::from_mins(10));
    assert_matches!(fixture.read(400_000..500_001).await, Err(Error::NotFound { .. }));
    assert_matches!(fixture.store.get_opts(&location, named).await, Err(Error::NotFound { .. }));
}

#[tokio::test]
async fn a_new_object_is_here_before_anybody_is_shown_it() {
    let fixture = Fixture::new(Duration::ZERO);
    let since = std::time::SystemTime::UNIX_EPOCH + Duration::from_hours(1);
    fixture.clock.advance(since.elapsed().unwrap());
    fixture.put(1, 500_000).await;
    assert_eq!(fixture.store.head(&"a".into()).await.unwrap().size, 500_000);
    fixture.put(2, 500_001).await;
    assert_eq!(fixture.read(0..500_000).await.unwrap(), 1);
    fixture.clock.advance(FRESH);
    let listed: Vec<_> = fixture.store.list(None).try_collect().await.unwrap();
    assert_eq!(listed[0].size, 500_001);
    fixture.put(3, 500_002).await;
    assert_eq!(fixture.read(7..500_001).await.unwrap(), 2);
}

#[tokio::test]
async fn bytes_that_were_never_read_are_lost_for_their_reader_alone() {
    let fixture = Fixture::new(Duration::ZERO);
    fixture.put(1, 5 << 20).await;
    let size = fixture.store.head(&"a".into()).await.unwrap().size;
    assert_eq!(fixture.read(size - 9..size).await.unwrap(), 1);
    fixture.put(2, (5 << 20) + 1).await;
    fixture.clock.advance(Duration::from_millis(1));
    assert!(fixture.read(5..size).await.is_err_and(|error| is_version_gone(&error)));
    let size = fixture.store.head(&"a".into()).await.unwrap().size;
    assert_eq!(fixture.read(5..size).await.unwrap(), 2);
}

/// Returns a Parquet file whose values are its number of rows, and the place of its last column.
fn table(rows: u16) -> (Bytes, Range<u64>) {
    let schema = parse_message_type("message rows { REQUIRED INT64 a; REQUIRED INT64 b; }").unwrap();
    let properties = WriterProperties::builder().set_dictionary_enabled(false).build();
    let mut writer = SerializedFileWriter::new(Vec::new(), schema.into(), properties.into()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    while let Some(mut column) = group.next_column().unwrap() {
        column.typed::<Int64Type>().write_batch(&vec![rows.into(); rows.into()], None, None).unwrap();
        column.close().unwrap();
    }
    let (start, len) = group.close().unwrap().column(1).byte_range();
    (writer.into_inner().unwrap().into(), start..start + len)
}

#[tokio::test]
async fn a_footer_that_arrives_after_the_change_still_protects_its_queries() {
    let fixture = Fixture::in_pieces(Duration::ZERO, 64 << 10);
    let location = Path::from("a");
    let (old, column) = table(50_000);
    let (new, _) = table(50_001);
    fixture.bucket.put(&location, old.clone().into()).await.unwrap();
    let begun = fixture.store.get(&location).await.unwrap();
    fixture.bucket.put(&location, new.clone().into()).await.unwrap();
    fixture.clock.advance(FRESH);
    // This request looks for the old footer, which is still on its way.
    assert!(fixture.store.get_range(&location, 0..9_000).await.unwrap() == new[..9_000]);
    assert!(begun.bytes().await.unwrap() == old);
    let [start, end] = [column.start, column.end].map(|at| usize::try_from(at).unwrap());
    assert!(fixture.store.get_range(&location, column).await.unwrap() == old[start..end]);
}

#[tokio::test]
async fn attributes_come_through_from_the_cache_too() {
    let fixture = Fixture::new(Duration::ZERO);
    let attributes = [
        (object_store::Attribute::ContentType, "text/csv"),
        (object_store::Attribute::Metadata("by".into()), "é"),
    ];
    let attributes = Attributes::from_iter(attributes);
    fixture.bucket.put_opts(&"a".into(), "1,2".into(), attributes.clone().into()).await.unwrap();
    for _ in 0..2 {
        assert_eq!(fixture.store.get(&"a".into()).await.unwrap().attributes, attributes);
    }
    assert_eq!(fixture.cache.counters().source_bytes, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn fifty_readers_of_one_range_cause_one_fetch() {
    let fixture = Arc::new(Fixture::new(Duration::from_millis(1_500)));
    fixture.put(7, 8 << 20).await;
    let readers = (0..50).map(|_| {
        let fixture = Arc::clone(&fixture);
        tokio::spawn(async move { fixture.read(1 << 20..3 << 20).await.unwrap() })
    });
    for reader in readers.collect::<Vec<_>>() {
        assert_eq!(reader.await.unwrap(), 7);
    }
    assert_eq!(fixture.cache.counters().source_bytes, 2 << 20);
    let readers = (0..50).map(|_| fixture.read((4 << 20) + 7..(4 << 20) + 9));
    assert!(futures_util::future::join_all(readers).await.iter().all(Result::is_ok));
    assert_eq!(
        fixture.cache.counters().source_bytes,
        (2 << 20) + (32 << 10),
        "also when the object is known"
    );
}

#[tokio::test]
async fn a_writer_reads_what_it_wrote_in_parts() {
    let fixture = Fixture::new(Duration::ZERO);
    fixture.put(1, 1_000).await;
    assert_eq!(fixture.read(0..1_000).await.unwrap(), 1);
    let mut upload = WriteMultipart::new(fixture.store.put_multipart(&"a".into()).await.unwrap());
    upload.write(&[2; 1_000]);
    upload.finish().await.unwrap();
    assert_eq!(fixture.read(5..1_000).await.unwrap(), 2);
}

#[tokio::test]
async fn a_socket_gets_only_blocks_that_were_verified_since_their_file_was_changed() {
    let home = tempfile::tempdir().unwrap();
    let cache = Cache::open(home.path(), CacheOptions::default()).unwrap();
    let bucket = Arc::new(InMemory::new());
    let bytes = content(SIZE);
    let location = Path::from("a");
    bucket.put(&location, bytes.clone().into()).await.unwrap();
    let store = CachedStore::new(&cache, "memory", bucket);
    // Returns how many bytes were parts of the file.
    let mapped = async |allows_mmap| {
        let mut options = GetOptions::default();
        options.extensions.insert(ReadHints { allows_mmap, ..ReadHints::default() });
        let found = store.get_opts(&location, options).await.unwrap();
        let pieces: Vec<Bytes> = found.into_stream().try_collect().await.unwrap();
        assert!(pieces.concat() == bytes);
        pieces.iter().filter(|piece| host::is_sendable(piece)).map(Bytes::len).sum::<usize>()
    };
    assert_eq!([mapped(true).await, mapped(true).await], [0, 0], "fetched, and then verified");
    assert_eq!(mapped(false).await, 0);
    let disk = host::Disk::open(home.path()).unwrap();
    let name = disk.list("".as_ref()).unwrap().into_iter().find(|found| found.name.len() == 32).unwrap().name;
    let file = disk.edit_file(name.as_ref()).unwrap();
    // Some file systems cannot say what is in memory. Their files are always read.
    let all = if file.read_cached_at(&mut [0], 0).is_ok() { SIZE } else { 0 };
    assert_eq!(mapped(true).await, all);

    let before = file.changed_ns();
    while file.changed_ns() == before {
        file.write_all_at(b"damage", 1 << 20).unwrap();
    }
    assert_eq!(mapped(true).await, 0);
    assert!(cache.counters().source_bytes > SIZE as u64, "the damaged block is fetched again");
}
