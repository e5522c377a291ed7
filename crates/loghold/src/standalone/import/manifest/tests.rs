//! Tests the manifest parser with real manifests (if available), small examples, and malformed input.

use std::path::PathBuf;

use proptest::prelude::*;

use super::*;
use crate::standalone::import::chunk_id;

fn base() -> Url {
    Url::parse("https://data.example/contracts/").unwrap()
}

fn read(text: &str) -> Result<Manifest, String> {
    read_manifest(text.as_bytes(), None, &base())
}

fn manifest_of(names: &[&str]) -> String {
    let entries: Vec<_> =
        names.iter().map(|name| format!(r#"{{"name": "{name}", "n_bytes": 7, "hash": "ab"}}"#)).collect();
    format!(r#"{{"name": "contracts", "version": "v1", "files": [{}]}}"#, entries.join(","))
}

/// Reads a real manifest from `LOGHOLD_TEST_DATA`, or from `shared/data` beside the checkout.
#[expect(clippy::disallowed_methods, reason = "a test reads its data")]
fn read_real_manifest(name: &str) -> Option<Vec<u8>> {
    let data = std::env::var_os("LOGHOLD_TEST_DATA").map_or_else(
        || [env!("CARGO_MANIFEST_DIR"), "..", "..", "..", "shared", "data"].iter().collect(),
        PathBuf::from,
    );
    let path = data.join("manifests/paradigm-data-portal").join(name);
    match std::fs::read(&path) {
        Ok(bytes) => Some(bytes),
        Err(error) => {
            eprintln!("SKIPPED: no real manifest at {}: {error}; set LOGHOLD_TEST_DATA", path.display());
            None
        }
    }
}

#[test]
fn the_real_manifests_cut_by_blocks_are_read_whole() {
    for (file, files, bytes) in [
        ("ethereum_contracts.dataset_manifest.json", 17, 7_051_921_809),
        ("ethereum_native_transfers.dataset_manifest.json", 84, 65_501_766_122),
    ] {
        let Some(text) = read_real_manifest(file) else { continue };
        let manifest = read_manifest(&text, None, &base()).unwrap();
        assert_eq!(manifest.chunks.len(), files);
        assert_eq!(manifest.unchecked_digests, files);
        assert_eq!(manifest.chunks.iter().map(|chunk| chunk.bytes().unwrap()).sum::<u64>(), bytes);
        assert_eq!(manifest.chunks[0].block_range.start, 0);
        assert_eq!(manifest.chunks[files - 1].block_range.end, 16_800_000);
        assert!(manifest.chunks.windows(2).all(|pair| pair[0].block_range.end == pair[1].block_range.start));
        assert!(manifest.chunks[0].dataset.text().starts_with("ethereum_"));
    }
}

#[test]
fn the_real_manifest_partitioned_by_key_is_rejected() {
    let Some(text) = read_real_manifest("ethereum_slots.dataset_manifest.json") else { return };
    let problem = read_manifest(&text, None, &base()).unwrap_err();
    assert!(problem.contains("partitioned by key (0x00 to 0x0f) instead of by block range"), "{problem}");
}

#[test]
fn the_real_global_manifest_is_rejected_and_names_the_others() {
    let Some(text) = read_real_manifest("global_manifest.json") else { return };
    let problem = read_manifest(&text, None, &base()).unwrap_err();
    assert!(problem.contains("global manifest") && problem.contains("\"ethereum_contracts\""), "{problem}");
}

#[test]
fn each_file_becomes_a_chunk() {
    let name = "contracts__v1_0_0__00000000_to_00999999.parquet";
    let manifest = read(&manifest_of(&["contracts__v1_0_0__01000000_to_01999999.parquet", name])).unwrap();
    let first = &manifest.chunks[0];
    assert_eq!(first.block_range, 0..1_000_000);
    assert_eq!(first.id, chunk_id("contracts", name));
    assert_eq!(first.files[name], format!("https://data.example/contracts/{name}#size=7"));
    let other = Dataset::parse("other").unwrap();
    let text = manifest_of(&[name]);
    let renamed = read_manifest(text.as_bytes(), Some(&other), &base()).unwrap();
    assert_eq!(renamed.chunks[0].dataset, other);
}

#[test]
fn invalid_manifests_are_rejected() {
    for (text, reason) in [
        ("[]".to_string(), "it is not a JSON manifest"),
        ("{}".to_string(), "it lists no files"),
        (r#"{"files": []}"#.to_string(), "it has no name"),
        (r#"{"datasets": {"a": 1, "b": []}}"#.to_string(), "one of \"a\", \"b\""),
        (manifest_of(&["c__v1__0x00_to_0x0f.parquet"]), "partitioned by key"),
        (manifest_of(&["c__v1__5_to_4.parquet"]), "not a range of blocks"),
        (manifest_of(&["c__v1__0_to_18446744073709551615.parquet"]), "not a range of blocks"),
        (manifest_of(&["c__v1__+1_to_4.parquet"]), "file name"),
        (manifest_of(&["c__v1__0_to_4.csv"]), "does not end in"),
        (manifest_of(&["../c__v1__0_to_4.parquet"]), "file name"),
        (manifest_of(&["c__v1__0_to_4.parquet", "c__v1__0_to_4.parquet"]), "listed twice"),
        (manifest_of(&["c__v1__0_to_4.parquet", "c__v2__4_to_9.parquet"]), "overlaps"),
    ] {
        let problem = read(&text).unwrap_err();
        assert!(problem.contains(reason), "{text} gave {problem}");
    }
}

proptest! {
    #[test]
    fn any_text_is_an_answer_and_never_a_panic(text in "\\PC{0,80}", name in "[a-z0-9_x.-]{0,40}") {
        let _either_way = read(&text).is_ok();
        let _neither = read(&manifest_of(&[&name])).is_ok();
    }
}

#[test]
fn a_size_is_the_same_however_a_program_writes_it() {
    for (size, bytes) in [
        ("3107680", Some(3_107_680)),
        ("\"3107680\"", Some(3_107_680)),
        ("3107680.0", Some(3_107_680)),
        ("null", None),
    ] {
        let text =
            manifest_of(&["a__0_to_9.parquet"]).replace("\"n_bytes\": 7", &format!("\"n_bytes\": {size}"));
        assert_eq!(read(&text).unwrap().chunks[0].bytes(), bytes, "{size}");
    }
    let wrong = manifest_of(&["a__0_to_9.parquet"]).replace("\"n_bytes\": 7", "\"n_bytes\": 7.5");
    assert!(read(&wrong).unwrap_err().contains("7.5 is not a number of bytes"));
}
