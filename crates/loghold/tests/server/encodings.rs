//! Text is decoded as it is marked or declared, and never by a guess.

use serde_json::json;

use crate::harness::{TestServer, assert_contains};

/// "Łódź" in Windows-1250, which Windows-1252 reads as "£ódŸ".
const CITY: &[u8] = b"\xA3\xF3d\x9F";

#[test]
fn invalid_bytes_are_refused_with_their_line_until_the_encoding_is_named() {
    let server = TestServer::start("");
    for (format, content_type, before, after) in [
        ("csv", "text/csv", "n,city\n1,Oslo\n2,", "\n"),
        ("jsonl", "application/x-ndjson", "{\"city\":\"Oslo\"}\n\n{\"city\":\"", "\"}\n"),
        ("json", "application/json", "[\n{\"city\":\"Oslo\"},\n{\"city\":\"", "\"}]"),
    ] {
        let content = [before.as_bytes(), CITY, after.as_bytes()].concat();
        let file = format!("a.{format}");
        server.write(&file, &content);
        for options in ["", "--lenient"] {
            let refusal = server.fail(2, &format!("append {format} {file} {options}"));
            assert_contains(&refusal, "line 3");
            assert_contains(&refusal, "--encoding");
        }
        let refusal = server.post(format, &content).header("Content-Type", content_type).expect(400).text();
        assert_contains(&refusal, "line 3");
        assert_contains(&refusal, "charset");

        server.run(&format!("append {format} {file} --encoding windows-1250"));
        let declared = format!("{content_type}; charset=windows-1250");
        server.post(format, &content).header("Content-Type", &declared).expect(201);
        assert_eq!(server.column(format, "city"), json!(["Oslo", "Łódź", "Oslo", "Łódź"]));
    }
}

#[test]
fn a_byte_order_mark_decides_and_a_log_line_keeps_its_bytes() {
    let server = TestServer::start("");
    let marked: Vec<u8> = "\u{FEFF}n,city\n1,Łódź\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    server.write("marked.csv", &marked);
    server.run("append s marked.csv --encoding windows-1252");
    assert_eq!(server.column("s", "city"), json!(["Łódź"]));
    server.write("unmarked.csv", &marked[2..]);
    server.fail(2, "append t unmarked.csv");

    let line = [b"from ", CITY].concat();
    server.write("app.log", [&line[..], b"\n"].concat());
    server.run("append log app.log");
    assert_eq!(server.records("log"), [line]);
}

#[test]
fn the_escapes_of_a_dump_are_decoded() {
    let server = TestServer::start("");
    server.write("a.tsv", "n\ts\n1\ta\\tb\\\\n\\nc\n2\t\\N\n3\t\"q\" \\\\N\n\\.\n");
    server.write("b.csv", "n,s\n4,\\N\n5,\"\\\\N\"\n");
    server.run(r"append s a.tsv b.csv --escape '\'");
    assert_eq!(server.column("s", "s"), json!(["a\tb\\n\nc", null, "\"q\" \\N", null, "\\N"]));

    server.write("spark.tsv", "n\ts\n1\t\" x\"\n");
    server.write("bare.tsv", "\"q\"\t2\na\\tb\t3\n");
    server.run(r"append u spark.tsv --escape '\'");
    server.run(r"append u bare.tsv --escape '\' --columns s,n");
    assert_eq!(server.column("u", "s"), json!([" x", "\"q\"", "a\tb"]));

    server.write("c.tsv", "n\ts\n6\tC:\\windows\n");
    assert_contains(server.fail(2, r"append s c.tsv --escape '\'"), "line 2");
    server.run("append t c.tsv");
    assert_eq!(server.column("t", "s"), json!(["C:\\windows"]));
}
