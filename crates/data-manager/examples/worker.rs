//! A worker: it gets two assignments, fetches their chunks from a source of its own, and reads pinned files. If an
//! fsync fails, the program closes the data manager, opens it again, and goes on.
//!
//! `cargo run -p data-manager --example worker -- DATA_DIR`

use std::collections::HashMap;
use std::error::Error;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use data_manager::assignment::{Assignment, Dropping, Priority};
use data_manager::data_source::bytes::Bytes;
use data_manager::data_source::{BoxFuture, DataSource, FetchRequest, FetchResponse, SourceError};
use data_manager::event::Event;
use data_manager::{DataChunk, ErrorKind, Hold, Options, Parts, dataset_id};

const BLOCKS_EACH: u64 = 100;
const RESTARTS_MAX: u32 = 5;

/// A source whose files contain their own names.
#[derive(Debug)]
struct Echo;

impl DataSource for Echo {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse, SourceError>> {
        let file = Bytes::from(request.url.path().to_owned());
        Box::pin(async move { Ok(FetchResponse::part_of(&file, request.range)) })
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::args().nth(1).ok_or("name a data directory")?;
    let mut hold = open(&dir)?;
    let mut restarts = 0;
    for (name, chunks) in [("first", 0..8), ("second", 4..12)] {
        while let Some(failure) = apply(&hold, name, chunks.clone()).await? {
            restarts += 1;
            if restarts > RESTARTS_MAX {
                return Err(failure.into());
            }
            eprintln!("the hold is opened again: {failure}");
            // This ends the calls of all clones, and frees the directory.
            hold.close_in_task().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            hold = open(&dir)?;
        }
        for number in chunks {
            // The files stay as long as the pin does, even if the next assignment drops the chunk.
            let pin = hold
                .find_chunk(dataset_id("example"), u64::from(number) * BLOCKS_EACH)
                .ok_or("it was ready")?;
            assert_eq!(tokio::fs::read_to_string(pin.path().join("rows")).await?, format!("/{number}"));
        }
    }
    println!("holds {} chunks after {restarts} restarts", hold.list_chunks().len());
    hold.close_in_task().await;
    Ok(())
}

fn open(dir: &str) -> Result<Hold, data_manager::Error> {
    let sources = vec![("echo".to_owned(), Arc::new(Echo) as Arc<dyn DataSource>)];
    let parts = Parts { sources, runtime: Some(tokio::runtime::Handle::current()), ..Parts::default() };
    // Opening reads the directory, so it does not belong on a thread that runs tasks.
    tokio::task::block_in_place(|| Hold::open_with(Options::new(dir), parts))
}

/// Makes the hold have these chunks and no others. Returns the reason if it has to be opened again for that.
async fn apply(hold: &Hold, name: &str, chunks: Range<u8>) -> Result<Option<String>, Box<dyn Error>> {
    let chunk = |number: u8| DataChunk {
        id: [number; 32],
        dataset_id: dataset_id("example"),
        block_range: u64::from(number) * BLOCKS_EACH..u64::from(number + 1) * BLOCKS_EACH,
        files: HashMap::from([("rows".to_owned(), format!("echo://source/{number}"))]),
    };
    // Watching begins first, so that no event is missed.
    let mut events = hold.watch();
    let chunks = chunks.map(|number| (chunk(number), Priority::default())).collect();
    match hold.apply(Assignment { id: name.to_owned(), chunks, drop: Dropping::Now }) {
        // A sync has failed since the last assignment.
        Err(error) if error.kind() == ErrorKind::Io => return Ok(Some(error.to_string())),
        applied => applied?,
    }
    loop {
        if let Some(failed) = hold.data_dirs().into_iter().find(|dir| dir.until_restart) {
            return Ok(failed.paused);
        }
        if hold.applied().as_deref() == Some(name) {
            return Ok(None);
        }
        if let Event::Failed { reason, next_try: None, .. } =
            events.next().await.ok_or("the data manager is closed")?
        {
            return Err(reason.into());
        }
    }
}
