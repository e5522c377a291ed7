//! Downloads, finds, lists and deletes a chunk: `cargo run -p data-manager --example local`.
#![expect(clippy::disallowed_methods, reason = "the example manages its temporary directory with std")]

use std::{collections::HashMap, env, fs, process, time::Duration};

use data_manager::data_chunk::DataChunk;
use data_manager::data_manager::DataManagerImpl;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = env::temp_dir().join(format!("data-manager-example-{}", process::id()));
    fs::create_dir(&dir)?;
    let source = dir.join("source.txt");
    fs::write(&source, "blocks 0 to 34")?;

    let manager = DataManagerImpl::local(dir.join("data"))?;
    let id = [1; 32];
    let dataset_id = [7; 32];
    // A file's location is a path, or a URL such as https://… or s3://….
    let files = HashMap::from([("blocks.txt".to_owned(), source.display().to_string())]);
    manager.download_chunk(DataChunk { id, dataset_id, block_range: 0..35, files })?;
    manager.wait_chunk(id, Duration::from_secs(10))?; // Downloads run in the background.

    let chunk = manager.find_chunk(dataset_id, 12).ok_or("no chunk has block 12")?;
    println!("chunk with block 12: {}", fs::read_to_string(chunk.path().join("blocks.txt"))?);
    println!("chunks after download: {}", manager.list_chunks().len());
    manager.delete_chunk(id);
    println!("chunks after delete: {}", manager.list_chunks().len());

    manager.close();
    Ok(fs::remove_dir_all(dir)?)
}
