//! The demo's log step: the table combines sealed chunks with unsealed records, so a new record is visible at once.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use host::Clock;
use object_store::ObjectStore;
use object_store::memory::InMemory;
use object_store::path::Path as Key;
use quantity::counted;
use rtrans::{Log, Options, TypeNo};
use sealer::{IcebergManifests, LiveStore, Plan, Sealer, Source, Store};
use serde_json::Value;
use tokio::runtime::Runtime;

/// The number of records that are appended before sealing. `PLAN` cuts a chunk every 100 records.
const RECORDS: u64 = 250;

const PLAN: &str = r#"
dataset = "demo"
store = "s3://demo"
numbering = "one-per-block"
finality = { lag = 0 }
cut = { records = 100 }
[[table]]
file = "readings.parquet"
columns = [{ name = "value", type = "i64" }]
"#;

/// Runs the step with a log in `dir`, and returns the text that reports its result.
pub(crate) fn append_and_count_rows(
    runtime: &Runtime,
    dir: &Path,
    clock: &Clock,
) -> Result<String, Box<dyn Error>> {
    let log = Log::open(dir, Options::default())?;
    let append = |value: u64| log.append(TypeNo(1), format!("{{\"value\":{value}}}").as_bytes());
    for value in 0..RECORDS {
        append(value)?;
    }

    let client: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let plan = Plan::parse(PLAN)?;
    let store = Store::of_client("s3://demo", Arc::clone(&client))?;
    let source = Source::Writer(log.clone());
    let chunks = Sealer::open_on(plan.clone(), source, &store, clock)?.seal_all()?.len();
    let live = LiveStore::new(client, Key::default(), plan, &store, log.reader().clone());

    let rows = || -> Result<u64, Box<dyn Error>> {
        let dataset = runtime.block_on(live.dataset())?;
        let table = dataset.iceberg("readings", "s3://demo", &mut IcebergManifests::default());
        let rows = table.as_ref().and_then(|table| {
            table.metadata.pointer("/snapshots/0/summary/total-records").and_then(Value::as_str)
        });
        Ok(rows.ok_or("the table does not exist")?.parse()?)
    };

    let before = rows()?;
    append(RECORDS)?;
    let started_at = clock.monotonic();
    let after = rows()?;
    let took = clock.monotonic().saturating_sub(started_at).as_secs_f64() * 1e3;
    let chunks = counted(chunks, "chunk");
    log.close()?;

    if after != before + 1 {
        return Err(format!("it had {before} rows, and {after} after one more").into());
    }
    Ok(format!(
        "{chunks} sealed, {before} rows in the table; one more record is appended,\nand {took:.1} ms later the \
         table has {after} rows\nDuckDB, Polars and others read such tables from `loghold serve --plan FILE --log DIR`"
    ))
}
