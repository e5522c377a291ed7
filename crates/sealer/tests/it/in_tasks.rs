//! Tests a store in a task of an async runtime.

use std::sync::Arc;

use sealer::Store;
use sealer::object_store::memory::InMemory;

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
