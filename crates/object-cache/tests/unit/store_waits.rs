//! Tests of how long a request waits, on a paused clock.

use std::assert_matches;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_reader_fetches_for_itself_only_if_the_other_one_has_paused_for_a_second() {
    for (pause, fetches) in [(Duration::from_millis(400), 1), (Duration::from_secs(9), 2)] {
        let fixture = Fixture::in_pieces(Duration::from_millis(900), 64 << 10);
        let location = Path::from("a");
        fixture.put(7, 8 << 20).await;
        fixture.store.head(&location).await.unwrap();
        let pausing = async {
            let options = GetOptions { range: Some((0..1 << 20).into()), ..GetOptions::default() };
            let begun = fixture.store.get_opts(&location, options).await.unwrap();
            tokio::time::sleep(pause).await;
            begun.bytes().await.unwrap();
        };
        let waiting = async {
            tokio::time::sleep(Duration::from_millis(10)).await;
            fixture.read(0..1 << 20).await.unwrap()
        };
        assert_eq!(tokio::join!(pausing, waiting).1, 7);
        assert_eq!(fixture.cache.counters().source_bytes, fetches << 20, "a pause of {pause:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_for_another_fetch_only_if_its_bytes_come_soon_and_save_a_request() {
    const MIB: u64 = 1 << 20;
    // The range that is being fetched, how much of it was read, the second range, and whether its reader waits.
    let cases = [
        (0..MIB + 9, 0, MIB + 9..2 * MIB, false),
        (0..MIB + 9, 0, MIB + 9..MIB + 99, true),
        (0..MIB + 9, 0, MIB / 2..2 * MIB, true),
        (0..16 * MIB, 0, 15 * MIB..16 * MIB, false),
        (0..16 * MIB, 0, 3 * MIB..4 * MIB, true),
        (0..16 * MIB, 12 * MIB, 15 * MIB..16 * MIB, true),
    ];
    for (first, read_bytes, second, is_waiting) in cases {
        let fixture = Fixture::in_pieces(Duration::from_millis(10), 64 << 10);
        let location = Path::from("a");
        fixture.put(7, 16 << 20).await;
        fixture.store.head(&location).await.unwrap();
        let options = GetOptions { range: Some(first.clone().into()), ..GetOptions::default() };
        let mut paused = fixture.store.get_opts(&location, options).await.unwrap().into_stream();
        let mut read = 0;
        while read <= read_bytes {
            read += paused.next().await.unwrap().unwrap().len() as u64;
        }
        let response = tokio::time::timeout(Duration::from_millis(500), fixture.read(second.clone())).await;
        let expected = (!is_waiting).then_some(7);
        assert_eq!(response.ok().map(Result::unwrap), expected, "{second:?} beside {first:?} at {read}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_although_the_object_changes_faster_than_its_footer_comes() {
    let fixture = Fixture::new(Duration::from_millis(900));
    let location = Path::from("a");
    let (file, column) = table(1_000);
    fixture.bucket.put(&location, file.clone().into()).await.unwrap();
    fixture.store.get(&location).await.unwrap().bytes().await.unwrap();
    let began = fixture.store.now();
    let step = Duration::from_millis(500);
    let changing = async {
        for _ in 0..120 {
            fixture.clock.advance(step);
            fixture.bucket.put(&location, file.clone().into()).await.unwrap();
            let found = Version::of(&fixture.bucket.get(&location).await.unwrap());
            let now = fixture.store.now();
            fixture.store.objects().requested(&location, now).history.record(found, true, now, now);
            tokio::time::sleep(step).await;
        }
    };
    tokio::select! {
        biased;
        () = changing => panic!("the request still waits after a minute"),
        read = fixture.store.get_range(&location, column) => {
            assert_matches!(read, Err(Error::Precondition { .. }), "{read:?}");
        }
    }
    assert!(fixture.store.now() >= began + Duration::from_secs(10));
}

#[tokio::test(start_paused = true)]
async fn one_slow_answer_of_the_store_holds_up_other_readers_for_a_second() {
    let fixture = Fixture::new(Duration::ZERO);
    fixture.put(7, 8 << 20).await;
    fixture.read(0..9).await.unwrap();
    fixture.clock.advance(FRESH);
    fixture.source.config_mut(|config| config.wait_get_per_call = Duration::from_secs(20));
    let began = tokio::time::Instant::now();
    let others = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        fixture.source.config_mut(|config| config.wait_get_per_call = Duration::ZERO);
        let read = tokio::join!(fixture.read(0..9), fixture.read(6 << 20..7 << 20));
        (read.0.unwrap(), read.1.unwrap(), began.elapsed().as_millis())
    };
    let (slow, others) = tokio::join!(fixture.read(1 << 20..2 << 20), others);
    assert_eq!((slow.unwrap(), others), (7, (7, 7, 1_100)));
}

#[tokio::test(start_paused = true)]
async fn a_small_object_is_downloaded_once_whatever_begins_meanwhile() {
    const LEN: usize = 3 << 20;
    let last = GetOptions { range: Some(GetRange::Suffix(100)), ..GetOptions::default() };
    for second in [last, GetOptions { head: true, ..GetOptions::default() }, GetOptions::default()] {
        let fixture = Fixture::in_pieces(Duration::ZERO, 64 << 10);
        let location = Path::from("a");
        fixture.put(7, LEN).await;
        let begun = fixture.store.get(&location).await.unwrap();
        fixture.clock.advance(Duration::from_millis(300));
        let first = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            begun.bytes().await.unwrap().len()
        };
        // `bytes` would fail for a `HEAD` request, whose response has a range but no body.
        let other = async {
            let response = fixture.store.get_opts(&location, second.clone()).await?;
            object_store::collect_bytes(response.into_stream(), None).await
        };
        let (first, other) = tokio::join!(first, other);
        assert!(first == LEN && other.unwrap().iter().all(|byte| *byte == 7));
        assert_eq!(fixture.cache.counters().source_bytes, LEN as u64, "{second:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_fetch_is_repeated_once_for_all_who_wait() {
    // How long the store takes for later requests, and when the other readers end. A slower store would be away.
    for (later_s, ends_s) in [(0, 2), (5, 7)] {
        let fixture = Fixture::new(Duration::ZERO);
        fixture.put(7, 8 << 20).await;
        fixture.store.head(&"a".into()).await.unwrap();
        fixture.source.config_mut(|config| config.wait_get_per_call = Duration::from_secs(5));
        let began = tokio::time::Instant::now();
        let others = async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            fixture.source.config_mut(|config| config.wait_get_per_call = Duration::from_secs(later_s));
            let all = futures_util::future::join_all((0..9).map(|_| fixture.read(0..1 << 20))).await;
            assert!(all.iter().all(|read| matches!(read, Ok(7))), "{all:?}");
            began.elapsed().as_secs()
        };
        let (stalled, ended_s) = tokio::join!(fixture.read(0..1 << 20), others);
        assert_eq!((stalled.unwrap(), ended_s, fixture.cache.counters().source_bytes), (7, ends_s, 2 << 20));
    }
}
