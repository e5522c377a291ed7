//! An outbox of at most 1 MiB with two backends: `cargo run -p rtrans --features async --example two_backends`.

use rtrans::{AtLimit, Batch, Consumer, Error, Log, Options, TypeNo};

const MESSAGES: usize = 300;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let log = Log::open_async(dir.path(), Options::default()).await?;
    // The log trims what both backends have committed. The producer waits while the slower one lags.
    log.limit_size_async(1 << 20, AtLimit::Wait).await?;
    let mail = log.consumer_async("mail").await?;
    let search = log.consumer_async("search").await?;
    let mail = tokio::spawn(deliver(mail));
    let search = tokio::spawn(deliver(search));

    for _ in 0..MESSAGES {
        let ticket = log.enqueue(&Batch::new().push(TypeNo(1), &[b'x'; 10_000])).await?;
        ticket.await?; // The message is durable.
    }
    mail.await??;
    search.await??;
    Ok(log.close_async().await?)
}

async fn deliver(mut backend: Consumer) -> Result<(), Error> {
    let mut delivered = 0;
    while delivered < MESSAGES {
        let records = backend.batch(100).await?;
        delivered += records.len(); // A real backend sends them here.
        if let Some(last) = records.last() {
            backend.save(last.id).await?;
        }
    }
    println!("{} has delivered {delivered} messages", backend.name());
    Ok(())
}
