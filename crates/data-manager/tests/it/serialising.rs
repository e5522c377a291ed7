//! Tests public types with serde.

use std::collections::HashMap;

use data_manager::descriptor::parse_descriptors;
use data_manager::{DataChunk, Hold, Options};
use serde_json::{from_value, json, to_value};

#[test]
fn a_chunk_is_written_as_a_descriptor_and_its_status_with_the_same_ids() {
    let files = HashMap::from([("a.parquet".to_owned(), "https://127.0.0.1/a.parquet#size=1".to_owned())]);
    let chunk = DataChunk { id: [1; 32], dataset_id: [7; 32], block_range: 0..36, files };
    let written = to_value(&chunk).unwrap();
    let id = format!("0x{}", "01".repeat(32));
    assert!(written["id"] == *id && written["block_range"] == json!({"start": 0, "end": 36}), "{written}");
    let descriptor = parse_descriptors(written.to_string().as_bytes()).unwrap().remove(0);
    assert_eq!(descriptor.chunk(), chunk);
    assert_eq!(from_value::<DataChunk>(written).unwrap(), chunk);

    let home = tempfile::tempdir().unwrap();
    let hold = Hold::open(Options::new(home.path())).unwrap();
    hold.download_chunk(chunk).unwrap();
    let status = to_value(hold.status([1; 32])).unwrap();
    assert!(status["id"] == *id && status["is_wanted"] == true && status["state"].is_string(), "{status}");
    assert_eq!(to_value(hold.totals()).unwrap()["ready"], 0);
}
