//! Two records in the forms that clients send.

use std::io::Write;

pub(crate) const RECORDS: [&[u8]; 2] = [br#"{"id":7,"total":19.90}"#, r#"{"id":8,"name":"Zoë"}"#.as_bytes()];
pub(crate) const LINES: &str = "{\"id\":7,\"total\":19.90}\n{\"id\":8,\"name\":\"Zoë\"}\n";
pub(crate) const ARRAY: &str = r#"[{"id":7,"total":19.90},{"id":8,"name":"Zoë"}]"#;
pub(crate) const INDENTED: &str = "[\r\n  {\r\n    \"id\": 7,\r\n    \"total\": 19.90\r\n  },\r\n  \
                                   {\r\n    \"id\": 8, \"name\": \"Zoë\"\r\n  }\r\n]\r\n";

pub(crate) fn gzip(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(bytes.as_ref()).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn zstd(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    zstd::bulk::compress(bytes.as_ref(), 3).unwrap()
}
