//! Reads any bytes as a body of `_bulk`, and as a wrapped batch. Every record has to be an object of JSON.

#![no_main]

use std::time::SystemTime;

use intake::{BulkRequest, Format};

const BYTES_MAX: usize = 1 << 20;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(bulk) = BulkRequest::parse(input, Some("a-2026.03.01"), SystemTime::UNIX_EPOCH, BYTES_MAX) {
        let records: usize = (0..bulk.batches.len()).map(|batch| count(&bulk.lines(input, batch))).sum();
        assert_eq!(records, bulk.items.iter().filter(|item| item.record.is_ok()).count());
    }
    for each in ["a.b", "a[].b"] {
        let each = each.parse().expect("it is a path");
        let lines = intake::lines(input, Format::Json.into(), BYTES_MAX);
        if let Ok(elements) = lines.and_then(|lines| intake::unwrap_batches(&lines, &each, BYTES_MAX)) {
            count(&elements);
        }
    }
});

fn count(lines: &[u8]) -> usize {
    assert_eq!(intake::lines(lines, Format::Json.into(), 2 * BYTES_MAX).as_deref(), Ok(lines));
    lines.iter().filter(|byte| **byte == b'\n').count()
}
