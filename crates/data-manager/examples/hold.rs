//! Copies a file into a chunk, finds it by block, and deletes it while it is pinned:
//! `cargo run -p data-manager --example hold -- DATA_DIR FILE`.

use std::collections::HashMap;
use std::error::Error;
use std::time::Duration;

use data_manager::{DataChunk, Hold, dataset_id};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(data_dir), Some(file)) = (arguments.next(), arguments.next()) else {
        return Err("usage: hold DATA_DIR FILE".into());
    };
    let hold = Hold::local(data_dir)?;

    let dataset = dataset_id("example");
    let files = HashMap::from([("data.bin".to_owned(), file)]);
    hold.download_chunk(DataChunk { id: [1; 32], dataset_id: dataset, block_range: 0..100, files })?;
    hold.wait_ready(dataset, 0..100, Duration::from_mins(1))?;

    let chunk = hold.find_chunk(dataset, 42).ok_or("block 42 was not found")?;
    println!("block 42 is in {}", chunk.path().display());
    hold.delete_chunk([1; 32]);
    println!("deleted: hidden at once, its files stay while it is pinned: {}", chunk.path().exists());
    Ok(())
}
