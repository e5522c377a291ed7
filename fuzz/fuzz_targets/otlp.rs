//! Reads any bytes as a request of OTLP, for each signal and in each encoding. Every row has to be an object of JSON.

#![no_main]

use bytes::Bytes;
use intake::Format;
use otlp::{Encoding, Signal};

const BYTES_MAX: usize = 1 << 20;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let body = Bytes::copy_from_slice(input);
    let _refused = otlp::grpc::unframe(&body);
    for (signal, encoding) in
        Signal::ALL.into_iter().flat_map(|signal| [(signal, Encoding::Protobuf), (signal, Encoding::Json)])
    {
        let Ok(rows) = otlp::decode(signal, encoding, &body, 1_000, BYTES_MAX) else { continue };
        assert_eq!(
            intake::lines(&rows.lines, Format::Json.into(), BYTES_MAX).as_deref(),
            Ok(&rows.lines[..])
        );
    }
});
