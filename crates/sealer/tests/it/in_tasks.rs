//! Tests sealing and stores in tasks of an async runtime.

use std::sync::Arc;
use std::time::Duration;

use host::Clock;
use rtrans::TypeNo;
use sealer::object_store::memory::InMemory;
use sealer::{AsyncSealer, Sealer, Source, Store};
use tokio::time::timeout;

use crate::world::{World, plan};

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(work)
}

#[test]
fn a_store_may_be_called_in_a_task() {
    let store = Store::of_client("s3://bucket/eth", Arc::new(InMemory::new())).unwrap();
    block_on(async {
        store.place().put("a", "x".into()).unwrap();
        assert_eq!(store.place().get("a", 10).unwrap(), Some("x".into()));
    });
}

#[test]
fn a_sealer_is_waited_for_in_a_task_and_a_call_that_is_dropped_loses_no_chunk() {
    let world = World::new(1);
    let log = world.log();
    let append = |records: u64| {
        for _ in 0..records {
            log.append(TypeNo(1), b"x").unwrap();
        }
    };
    let store = Store::of_client("s3://bucket/eth", Arc::new(InMemory::new())).unwrap();
    let source = Source::Writer(log.clone());
    let sealer = Sealer::open_on(plan("cut = { records = 10 }"), source, &store, &Clock::system()).unwrap();
    let mut sealer = AsyncSealer::new(sealer);
    let mut chunks = Vec::new();
    block_on(async {
        for records in [25, 15] {
            append(records);
            let goal = chunks.len() + 2;
            while chunks.len() < goal {
                // Most of these calls are cancelled while the sealer works.
                if let Ok(chunk) = timeout(Duration::from_micros(100), sealer.next()).await {
                    chunks.push(chunk.unwrap().sequence);
                }
            }
        }
    });
    assert_eq!(chunks, [1, 2, 3, 4]);
    assert!(sealer.sealer().is_some_and(|sealer| sealer.rejected().is_none()));
}
