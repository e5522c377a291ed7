//! Appends to a log, and reads it with a consumer that resumes after a restart:
//! `cargo run -p rtrans --example log -- DIRECTORY`.

use std::error::Error;

use rtrans::{Log, Options, TypeNo};

fn main() -> Result<(), Box<dyn Error>> {
    let dir = std::env::args().nth(1).unwrap_or_else(|| "example-log".to_owned());
    let log = Log::open(&dir, Options::default())?;
    for word in ["one", "two", "three"] {
        let id = log.append(TypeNo(1), word.as_bytes())?; // durable when it returns
        println!("appended {word} as {id}");
    }
    let mut consumer = log.consumer("printer")?;
    // Two at a time: the next run continues with the following records.
    for record in consumer.next_batch(2)? {
        println!("consumed {} {}", record.id, String::from_utf8_lossy(&record.bytes));
        consumer.commit(record.id)?;
    }
    Ok(())
}
