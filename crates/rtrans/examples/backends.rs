//! Creates a log with explicit parameters, and reads it with two backends: `cargo run -p rtrans --example backends`.
#![expect(clippy::disallowed_methods, reason = "the example manages its temporary directory with std")]

use rtrans::{Log, Options, Parameters, TypeNo};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::temp_dir().join(format!("rtrans-example-{}", std::process::id()));
    std::fs::create_dir(&dir)?;
    let parameters = Parameters {
        format_version: 1,
        size_per_index: 36,
        index_num_per_file: 1000,
        index_file_num_per_dir: 64,
        max_size_data_file: 20 << 20,
        data_blk_size: 64,
        need_compress: 0,
    };
    let log = Log::open(&dir, Options { parameters: Some(parameters), ..Options::default() })?;
    for order in ["tea", "milk", "rice"] {
        log.append(TypeNo(1), order.as_bytes())?; // Returns after the fsync.
    }
    // Each backend (consumer) has its own transid, and resumes after it.
    for (name, count) in [("billing", 2), ("search", 1), ("billing", 2)] {
        let mut backend = log.consumer(name)?;
        for record in backend.next_batch(count)? {
            println!("{name} read transid {}: {}", record.id, String::from_utf8_lossy(&record.bytes));
            backend.commit(record.id)?;
        }
    }
    log.close()?;
    Ok(std::fs::remove_dir_all(dir)?)
}
