//! The options of `loghold append` that replace guesses, the values that paths add, and `query -o sheet`.

use serde_json::json;

use crate::harness::{TestServer, assert_contains};

#[test]
fn a_refusal_names_the_option_that_reads_the_file() {
    let server = TestServer::start("");
    let cases: [(&[u8], &str, &str); 4] = [
        (b"1,tea\n2,rice\n", "--columns n,v", "tea"),
        (b"v,200,404\n/a,10,2\n/b,5,0\n", "--header", "/a"),
        (b"n,v\n1,\"say \\\"hi\\\", ok\"\n", r"--escape '\'", "say \"hi\", ok"),
        (b"n\x01v\n1\x01a,b\n", r"--delimiter '\x01'", "a,b"),
    ];
    for (number, (content, option, first)) in cases.into_iter().enumerate() {
        server.write("a.csv", content);
        assert_contains(
            server.fail(2, &format!("append s{number} a.csv")),
            option.split(' ').next().unwrap(),
        );
        server.run(&format!("append s{number} a.csv {option}"));
        assert_eq!(server.column(&format!("s{number}"), "v")[0], first, "{option}");
    }
}

#[test]
fn options_apply_to_files_that_grow_and_to_pipes() {
    let server = TestServer::start("");
    let options = "--encoding shift_jis --skip 2 --delimiter tab --columns n,city";
    let content = b"#Version: 1.0\n#Fields: n city\n1\t\x93\x8c\x8b\x9e\n";
    server.write("a.log", content);
    server.run(&format!("append s a.log --resume {options}"));
    server.grow("a.log", b"2\t\x8b\x9e\x93\x73\n");
    server.run(&format!("append s a.log --resume {options}"));
    server.pipe(content, &format!("append s {options}")).exit(0);
    assert_eq!(server.column("s", "city"), json!(["東京", "京都", "東京"]));

    // Other options would number the records differently.
    server.grow("a.log", "3\tOslo\n");
    let error = server.fail(4, &format!("append s a.log --resume {}", options.replace("skip 2", "skip 3")));
    assert_contains(error, "another format or other options");
}

#[test]
fn paths_add_columns_in_all_formats_and_files_about_the_data_add_no_rows() {
    let server = TestServer::start("");
    server.write("d/month=01/a.csv", "n,w\n1,a\n");
    server.write("d/month=02/b.jsonl", "{\"n\":2}\n");
    server.write("d/month=12/c.parquet", server.run("query -o parquet 'SELECT 3 AS n'").raw_stdout);
    for file in [
        "README.md",
        "month=01/a.csv.md5",
        "month=02/c.jsonl.part",
        "manifest.json",
        "md5sum.txt",
        "00README",
    ] {
        server.write(&format!("d/{file}"), "{\"n\":0}\n");
    }
    assert_contains(server.run("append s d --filename file").stderr, "6 names skipped");
    assert_eq!(server.column("s", "n"), json!([1, 2, 3]));
    assert_eq!(server.column("s", "month::INT"), json!([1, 2, 12]));
    assert_eq!(
        server.column("s", "file"),
        json!(["d/month=01/a.csv", "d/month=02/b.jsonl", "d/month=12/c.parquet"])
    );
    assert_contains(server.fail(2, "append t d --filename n"), "--filename");

    server.write("d/notes.txt", "Exported daily.\n");
    assert_contains(server.fail(2, "append t d"), "d/notes.txt");
}

#[test]
fn text_stays_text_in_a_sheet() {
    let server = TestServer::start("");
    let sheet = server.run("query -o sheet \"SELECT '=1+1' AS a, '007' AS b, -5 AS c, 'tea' AS d\"").stdout;
    let row = sheet.lines().nth(1).unwrap();
    assert!(
        row.ends_with(r#","=""007""",-5,tea"#) && !row.trim_start_matches('"').starts_with("=1"),
        "{row}"
    );
}
