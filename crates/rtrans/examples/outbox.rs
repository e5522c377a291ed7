//! An outbox: producers store messages durably, and one consumer delivers each at least once. If the disk fails,
//! the program closes the log, opens it again, and goes on.
//!
//! `cargo run -p rtrans --features async --example outbox -- DIRECTORY`

use std::collections::BTreeSet;
use std::time::Duration;

use rtrans::{Batch, Error, Log, Options, Retention, TypeNo};
use tokio::task::JoinSet;

const PRODUCERS: u64 = 4;
const MESSAGES_EACH: u64 = 50;
const RESTARTS_MAX: u32 = 5;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::args().nth(1).ok_or("name a directory for the log")?;
    let mut unsent: Vec<_> =
        (0..PRODUCERS).map(|one| one * MESSAGES_EACH..(one + 1) * MESSAGES_EACH).collect();
    let mut delivered = BTreeSet::new();
    for restarts in 0..=RESTARTS_MAX {
        let log = Log::open_async(&dir, Options::default()).await?;

        let mut producers = JoinSet::new();
        for mut messages in unsent.drain(..) {
            let log = log.clone();
            producers.spawn(async move {
                // A message whose append has failed is sent again. It may be in the log twice then.
                while !messages.is_empty() && send(&log, messages.start).await.is_ok() {
                    messages.start += 1;
                }
                messages
            });
        }

        let outcome = deliver(&log, &mut delivered).await;
        // This ends the calls of all clones, and frees the directory.
        let closed = log.close_async().await;
        unsent = producers.join_all().await;

        match outcome.and(closed) {
            Ok(()) => {
                println!("delivered {} messages after {restarts} restarts", delivered.len());
                return Ok(());
            }
            Err(error) => eprintln!("the log is opened again: {error}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Err("the disk fails again and again".into())
}

async fn send(log: &Log, message: u64) -> Result<(), Error> {
    let text = format!("message {message}");
    log.enqueue(&Batch::new().push(TypeNo(1), text.as_bytes())).await?.await.map(drop)
}

/// Delivers messages until all are there. The receiver is a set, so it takes a message that comes twice for one.
async fn deliver(log: &Log, receiver: &mut BTreeSet<Vec<u8>>) -> Result<(), Error> {
    let mut consumer = log.consumer_async("delivery").await?;
    while (receiver.len() as u64) < PRODUCERS * MESSAGES_EACH {
        let records = consumer.batch(100).await?;
        receiver.extend(records.iter().map(|record| record.bytes.clone()));
        if let Some(last) = records.last() {
            consumer.save(last.id).await?;
        }
    }
    // A record goes when it is older than this, and every consumer has seen it.
    let retention = Retention { age_max: Some(Duration::from_hours(1)), ..Retention::default() };
    log.retain_async(&retention).await.map(drop)
}
