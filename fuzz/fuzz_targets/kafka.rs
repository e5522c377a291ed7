//! Reads any bytes as a request of Kafka's protocol, and as the records of a batch in each compression.

#![no_main]

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use kafka_wire::{Batch, KafkaResult, Request, RequestHeader};

const DECOMPRESSED_BYTES_MAX: usize = 1 << 16;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _refused = request(input);
    let _refused = batch(input.to_vec());
});

fn request(input: &[u8]) -> KafkaResult<Request> {
    let (header, body) = RequestHeader::decode(Bytes::copy_from_slice(input))?;
    Request::decode(header.api()?, header.version, body)
}

/// The length, the format and the checksum are put right, because no fuzzer would find them.
fn batch(mut bytes: Vec<u8>) -> KafkaResult<()> {
    if bytes.len() > 21 {
        let len = bytes.len() as u32 - 12;
        let sum = checksum(CrcAlgorithm::Crc32Iscsi, &bytes[21..]) as u32;
        bytes[8..12].copy_from_slice(&len.to_be_bytes());
        bytes[16] = 2;
        bytes[17..21].copy_from_slice(&sum.to_be_bytes());
    }
    let Some(records) = Batch::decode(&bytes.into())?.decompress(DECOMPRESSED_BYTES_MAX)? else {
        return Ok(());
    };
    assert!(records.size() <= DECOMPRESSED_BYTES_MAX);
    records.try_for_each(|_| Ok(()))
}
