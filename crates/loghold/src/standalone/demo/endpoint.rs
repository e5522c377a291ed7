//! The demo's S3 step: a client reads an object through the bucket cache while the object is replaced in the bucket.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use buckets::BucketOptions;
use object_cache::{Cache, CacheOptions, CachedStore};
use object_store::memory::InMemory;
use object_store::path::Path as Key;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt};
use quantity::show_bytes;
use s3_endpoint::{Bucket, Endpoint};
use tokio::net::TcpListener;

/// Runs the step with a bucket cache in `dir`, and returns the text that reports its result.
pub(crate) async fn read_while_replaced(dir: &Path, object: Vec<u8>) -> Result<String, Box<dyn Error>> {
    let bucket = Arc::new(InMemory::new());
    bucket.put(&key(), object.clone().into()).await?;
    let cache = Cache::open(dir, CacheOptions::default())?;
    let store = CachedStore::new(&cache, "memory://demo", Arc::clone(&bucket) as Arc<dyn ObjectStore>);
    let endpoint = Endpoint::new([("demo".to_owned(), Bucket::new(Arc::new(store)))]);

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("http://{}", listener.local_addr()?);
    let bytes = tokio::select! {
        bytes = read_twice(&address, &bucket) => bytes?,
        () = endpoint.serve(listener, std::future::pending()) => return Err("the endpoint has stopped".into()),
    };
    if bytes != object {
        return Err("a reader got bytes of another version".into());
    }

    let read = show_bytes(object.len() as u64);
    let fetched = show_bytes(cache.counters().source_bytes);
    Ok(format!(
        "{address}/demo/blocks: {read} read twice, {fetched} from the bucket;\nthe object was replaced \
         during the second read, which still returned the original version"
    ))
}

fn key() -> Key {
    Key::from("blocks")
}

/// Reads the object twice, and returns the bytes of the second read. Replaces the object halfway through that read.
async fn read_twice(address: &str, bucket: &InMemory) -> Result<Vec<u8>, Box<dyn Error>> {
    let settings = [
        ("aws_access_key_id", "local"),
        ("aws_secret_access_key", "local"),
        ("aws_region", "us-east-1"),
        ("aws_allow_http", "true"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let access = BucketOptions { endpoint: Some(address.to_owned()), ..BucketOptions::default() };
    let client = buckets::Settings::from_variables(settings).open("s3", "demo", access)?;

    let first = client.get(&key()).await?;
    let if_match = first.meta.e_tag.clone();
    let len = first.bytes().await?.len() as u64;

    let mut bytes = client.get_range(&key(), 0..len / 2).await?.to_vec();
    bucket.put(&key(), vec![0; bytes.len()].into()).await?;
    let rest = GetOptions { range: Some((len / 2..len).into()), if_match, ..GetOptions::default() };
    bytes.extend(client.get_opts(&key(), rest).await?.bytes().await?);
    Ok(bytes)
}
