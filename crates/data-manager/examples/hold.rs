//! Keeps a chunk at hand, finds it by block, and removes it: `cargo run -p data-manager --example hold -- DATA_DIR FILE`.

use std::collections::HashMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use data_manager::data_source::DataSource;
use data_manager::sources::FileSource;
use data_manager::{DataChunk, Hold, Options, Parts, dataset_id};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let (Some(data_dir), Some(file)) = (arguments.next(), arguments.next()) else {
        return Err("give a data directory, and a file to keep in it".into());
    };
    let url = format!("file://{}", std::path::absolute(&file)?.display());
    // Files of this machine are refused unless a program says otherwise.
    let files: Arc<dyn DataSource> = Arc::new(FileSource);
    let parts = Parts { sources: vec![("file".to_owned(), files)], ..Parts::default() };
    let hold = Hold::open_with(Options::new(data_dir), parts)?;

    let dataset = dataset_id("example");
    let files = HashMap::from([("data.bin".to_owned(), url)]);
    hold.download_chunk(DataChunk { id: [1; 32], dataset_id: dataset, block_range: 0..100, files })?;
    hold.wait_ready(dataset, 0..100, Duration::from_mins(1))?;

    let chunk = hold.find_chunk(dataset, 42).ok_or("it was ready a moment ago")?;
    println!("block 42 is in {}", chunk.path().display());
    hold.delete_chunk([1; 32]);
    println!("deleted: hidden at once, its files stay while it is pinned: {}", chunk.path().exists());
    Ok(())
}
