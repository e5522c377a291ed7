use super::*;

/// 2026-03-01T09:30:00Z
const RECEIVED: i64 = 1_772_357_400_000_000;

/// Version 2 of a format is written with `2:` before it.
fn format_of(text: &str) -> LineFormat {
    match text.strip_prefix("2:") {
        Some(text) => text.parse::<LineFormat>().unwrap().into_v2(),
        None => text.parse().unwrap(),
    }
}

/// Returns the fields that have a value, with the seconds since 1970 for a timestamp.
fn fields(format: &str, line: &str) -> Option<String> {
    let format = format_of(format);
    let fields = format.parse(line, Some(RECEIVED))?;
    assert!(fields.iter().all(|field| format.may_have(field.key)), "{line}");
    let shown = fields.iter().filter(|field| !field.text.is_empty()).map(|field| match field.micros() {
        Some(micros) => format!("{}=@{}", field.key, micros / 1_000_000),
        None => format!("{}={}", field.key, field.text),
    });
    Some(shown.collect::<Vec<_>>().join("|"))
}

/// Each has a format, a line, and its fields. The first lines of Apache and syslog are the examples of their specifications.
const MATCHES: [(&str, &str, &str); 34] = [
    (
        "apache",
        r#"127.0.0.1 - frank [10/Oct/2000:13:55:36 -0700] "GET /apache_pb.gif HTTP/1.0" 200 2326"#,
        "ip=127.0.0.1|remote_user=frank|time=@971211336|method=GET|path=/apache_pb.gif|protocol=HTTP/1.0|status=200|bytes=2326",
    ),
    (
        "nginx",
        "::1 - a b [01/Mar/2026:09:30:00 +0000] \"GET /a b?q=\\\"x\\\" HTTP/2.0\" 304 - \"-\" \"curl \\\\\" \"10.0.0.1\"\r\n",
        r#"ip=::1|remote_user=a b|time=@1772357400|method=GET|path=/a b?q=\"x\"|protocol=HTTP/2.0|status=304|user_agent=curl \\|extra="10.0.0.1""#,
    ),
    (
        "access_log",
        r#"10.0.0.1 me - [01/Mar/2026:10:30:00 +0100] "\x16\x03\x01" 400 157 "http://a/" "-""#,
        r"ip=10.0.0.1|ident=me|time=@1772357400|request=\x16\x03\x01|status=400|bytes=157|referer=http://a/",
    ),
    (
        "rfc3164",
        "<34>Oct 11 22:14:15 mymachine su: 'su root' failed for lonvick on /dev/pts/8",
        "facility=auth|severity=crit|time=@1760220855|host=mymachine|app=su|message='su root' failed for lonvick on /dev/pts/8",
    ),
    (
        "rfc5424",
        "<165>1 2003-10-11T22:14:15.003Z mymachine.example.com evntslog - ID47 [exampleSDID@32473 iut=\"3\" a=\"\\]\\\"\"][b] \u{feff}An event",
        r#"facility=local4|severity=notice|time=@1065910455|host=mymachine.example.com|app=evntslog|msgid=ID47|structured_data=[exampleSDID@32473 iut="3" a="\]\""][b]|message=An event"#,
    ),
    ("syslog", "<0>1 - - - 7 - -", "facility=kern|severity=emerg|pid=7"),
    (
        "syslog",
        "Mar  2 01:00:00 web sshd[12]: a: b",
        "time=@1772413200|host=web|app=sshd|pid=12|message=a: b",
    ),
    (
        "syslog",
        "<13>Feb 29 00:00:00 cron: x",
        "facility=user|severity=notice|time=@1709164800|app=cron|message=x",
    ),
    (
        "syslog",
        "2026-03-01T10:30:00.5+01:00 fe80::1 see http://a",
        "time=@1772357400|host=fe80::1|message=see http://a",
    ),
    (
        "logfmt",
        r#"at=info msg="a \"b\"\n\u00e9" empty= url=/?a=b dash=-"#,
        "at=info|msg=a \"b\"\né|url=/?a=b|dash=-",
    ),
    ("logfmt", "\ta=1  a=2 dir=\"C:\\Users\"\n", r"a=1|a=2|dir=C:\Users"),
    (
        r#"<ip> - - [<time>] "<request>" <status> <_>"#,
        r#"10.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "GET / HTTP/1.1" 200 5 "-" "curl""#,
        "ip=10.0.0.1|time=@1772357400|request=GET / HTTP/1.1|status=200",
    ),
    ("<<n>> (<rest>)", "<5> (a (b) c)", "n=5|rest=a (b) c"),
    ("<a>--<b>-<c>", "1--2-3-4", "a=1|b=2|c=3-4"),
    ("<größe>→<b>", "é→→", "größe=é|b=→"),
    ("<a> <b> <c>", "-  x", "c=x"),
    (
        "nginx",
        r#"::1 - a [b] c [01/Mar/2026:09:30:00 +0000] "GET /[a] HTTP/1.1" 200 2 "[x] " "-""#,
        "ip=::1|remote_user=a [b] c|time=@1772357400|method=GET|path=/[a]|protocol=HTTP/1.1|status=200|bytes=2|referer=[x] ",
    ),
    (
        "apache",
        r#"::1 - x [01/Jan/2000:00:00:00 +0000] \"a[ [01/Mar/2026:09:30:00 +0000] "-" 408 -"#,
        r#"ip=::1|remote_user=x [01/Jan/2000:00:00:00 +0000] \"a[|time=@1772357400|status=408"#,
    ),
    (
        "nginx",
        r#"::1 - - [01/Mar/2026:09:30:00 +0000] "GET /r?token=1" 200 2"#,
        "ip=::1|time=@1772357400|method=GET|path=/r?token=1|status=200|bytes=2",
    ),
    (
        "nginx",
        r#"::1 - - [01/Mar/2026:09:30:00 +0000] "GET /a b" 400 2"#,
        "ip=::1|time=@1772357400|method=GET|path=/a b|status=400|bytes=2",
    ),
    (
        "cri",
        "2026-03-01T10:30:00.123456789+01:00 stderr P  a: b",
        "time=@1772357400|stream=stderr|tag=P|message= a: b",
    ),
    ("cri", "2026-03-01T09:30:00Z stdout F", "time=@1772357400|stream=stdout|tag=F"),
    (
        "syslog",
        "Mar  1 09:30:00 mac Microsoft Word[14]: a",
        "time=@1772357400|host=mac|message=Microsoft Word[14]: a",
    ),
    (
        "2:syslog",
        "Mar  1 09:30:00 mac Microsoft Word[14]: a",
        "time=@1772357400|host=mac|app=Microsoft Word|pid=14|message=a",
    ),
    (
        "2:syslog",
        "Mar  1 09:30:00 mac launchd[1] (a.b[7]): c",
        "time=@1772357400|host=mac|app=launchd|pid=1|detail=a.b[7]|message=c",
    ),
    (
        "2:<time> <level> <m>",
        "2026-03-01 09:30:00,123  INFO  a  b ",
        "time=2026-03-01 09:30:00,123|level=INFO|m=a  b",
    ),
    (
        "2:<time> - <level>  [<thread>] <m>",
        "01.03.2026 9:30 +0100 - ERROR [  main] a\n b",
        "time=01.03.2026 9:30 +0100|level=ERROR|thread=main|m=a\n b",
    ),
    ("2:<ts> UTC [<pid>] <m>", "2026-03-01 09:30:00.1 UTC [7] a", "ts=2026-03-01 09:30:00.1|pid=7|m=a"),
    ("2:<time> <m>", "Sun Mar  1 09:30:00 2026 a", "time=Sun Mar  1 09:30:00 2026|m=a"),
    ("2:<time> <host> <m>", "Mar  1 09:30:00 web a", "time=@1772357400|host=web|m=a"),
    (
        "2:<time> <host>-<pid> <m>",
        "2026-03-01 09:30:00 web-1234 a b-c d",
        "time=2026-03-01 09:30:00|host=web|pid=1234|m=a b-c d",
    ),
    ("2:<date> <time> <m>", "2026-03-01 09:30:00 a", "date=2026-03-01|time=09:30:00|m=a"),
    ("2:<time>,<_> <m>", "2026-03-01 09:30:00,123 a", "time=2026-03-01 09:30:00|m=a"),
    ("2:<time> <pid> (<m> )", "081109 203615 148 (a   )", "time=081109 203615|pid=148|m=a"),
];

#[test]
fn each_format_finds_its_fields() {
    for (format, line, expected) in MATCHES {
        assert_eq!(fields(format, line).as_deref(), Some(expected), "{line}");
    }
}

#[test]
fn a_line_of_another_form_does_not_match() {
    for (format, line) in [
        ("access_log", r#"a:80 10.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "GET / HTTP/1.1" 200 5"#),
        ("access_log", r#"10.0.0.1 - - [30/Feb/2026:09:30:00 +0000] "GET / HTTP/1.1" 200 5"#),
        ("access_log", r#"10.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "GET / HTTP/1.1" OK 5"#),
        ("syslog", "<192>Oct 11 22:14:15 host su: x"),
        ("syslog", "<1>1 - - - - - [open"),
        ("syslog", "Oct 32 22:14:15 host su: x"),
        ("logfmt", "starting with a=1"),
        ("logfmt", r#"a="open"#),
        ("logfmt", r#"a="x"b=1"#),
        ("logfmt", &"a=1 ".repeat(513)),
        ("logfmt", " "),
        ("[<a>] <b>;", "[1] 2"),
        ("ab<x>ba", "aba"),
        ("cri", "2026-03-01T09:30:00Z stdout started"),
        ("2:<time> <level> <logger>: <m>", "org.h2.JdbcException: no such table: a"),
        ("2:<time> <level> <logger>: <m>", "2026-03-01 09:30:00 ERROR failed\nKeyError: a"),
        ("2:<a> x <b>", &format!("a{}y", " ".repeat(1 << 20))),
    ] {
        assert_eq!(fields(format, line), None, "{line}");
    }
}

fn spliced(line: &str, splices: &[Splice]) -> String {
    Splice::apply(splices, line.as_bytes())
        .map_or_else(|| line.to_owned(), |bytes| String::from_utf8(bytes).unwrap())
}

#[test]
fn removing_a_value_changes_no_other_field_of_any_line() {
    let mut removed = 0;
    for (format, valid, _) in MATCHES {
        let format = format_of(format);
        let variants = valid.char_indices().flat_map(|(at, old)| {
            let before = &valid[..at];
            let after = &valid[at + old.len_utf8()..];
            ["", " ", "-", "\"", "\\", "[", "]", ":", "="].map(|new| format!("{before}{new}{after}"))
        });
        for line in variants {
            let Some(before) = format.parse(&line, None) else { continue };
            for key in before.iter().filter(|field| field.source.is_some()).map(|field| field.key) {
                let remove = |field: &Field<'_>| if field.key == key { Edit::Remove } else { Edit::Keep };
                let edited = spliced(&line, &format.edit(&line, remove));
                let after = format.parse(&edited, None).expect(&edited);
                let kept = before.iter().filter(|field| field.key != key && !field.text.is_empty());
                assert!(
                    kept.eq(after.iter().filter(|field| !field.text.is_empty())),
                    "{line} became {edited}"
                );
                removed += usize::from(edited != line);
            }
        }
    }
    assert!(removed > 10_000, "only {removed} values were removed");
}

#[test]
fn an_edit_within_a_value_keeps_its_quotes_and_escapes() {
    let line = r#"a=xSy b="xSy" c="\u00e9\t\"C:\US\n" d="\\S""#;
    let splices = LineFormat::Logfmt.edit(line, |field| {
        let start = field.text.find('S').unwrap();
        Edit::Within(vec![Splice { range: start..start + 1, text: "-" }])
    });
    assert_eq!(spliced(line, &splices), line.replace('S', "-"));
}

#[test]
fn only_a_plain_number_is_one() {
    let is_number =
        |value: &str| LineFormat::Logfmt.parse(&format!("k={value}"), None).unwrap()[0].is_number();
    for value in ["0", "-7", "0.120", "999999999999999", "1714564800.123456"] {
        assert!(is_number(value), "{value}");
    }
    for value in ["007", "-0", "+1", "1e5", "1.", ".5", "1.2.3", "1234567890123456", "\"1\"", "", "-"] {
        assert!(!is_number(value), "{value}");
    }
}

#[test]
fn a_format_is_recognized_only_by_a_typical_line() {
    for (line, expected) in [
        (MATCHES[0].1, Some(LineFormat::AccessLog)),
        (MATCHES[4].1, Some(LineFormat::Syslog)),
        (MATCHES[6].1, Some(LineFormat::Syslog)),
        (MATCHES[9].1, Some(LineFormat::Logfmt)),
        ("2026-03-01T09:30:00Z INFO main: started", None),
        ("- buy milk: today", None),
        ("https://example.com/?a=1", None),
    ] {
        assert_eq!(LineFormat::recognize(line), expected, "{line}");
    }
}

#[test]
fn an_unusable_pattern_or_time_format_is_rejected() {
    for (pattern, reason) in
        [("<a><b>", "between"), ("<a> <a>", "twice"), ("<_> x", "neither"), ("ngnix", "neither")]
    {
        assert!(pattern.parse::<LineFormat>().unwrap_err().contains(reason), "{pattern}");
    }
    for format in
        ["", "6", "%d.%m.", "%H:%M", "%Y-%M-%d", "%F %I:%M", "%F %T %Z", "%F %T,%f", "%F %Q", "YYYY-MM-DD"]
    {
        assert!(format.parse::<TimeFormat>().is_err(), "{format}");
    }
}

#[test]
fn a_time_format_reads_a_text_and_knows_whether_it_writes_the_same() {
    let midnight = RECEIVED - 570 * 60_000_000;
    for (format, text, expected, is_same) in [
        ("%d.%m.%Y", "01.03.2026", Some(midnight), true),
        ("%m/%d/%Y", "3/1/2026", Some(midnight), false),
        ("%d-%b-%y", "01-Mar-26", Some(midnight), true),
        ("%Y-%m", "2026-03", Some(midnight), true),
        ("%Y%m%d%H", "2026030109", Some(RECEIVED - 1_800_000_000), true),
        ("%m/%d/%Y %I:%M %p", "03/01/2026 09:30 AM", Some(RECEIVED), true),
        ("%F %T.%f", "2026-03-01 09:30:00.25", Some(RECEIVED + 250_000), false),
        ("%F %T,%3f", "2026-03-01 09:30:00,250", Some(RECEIVED + 250_000), true),
        ("%F %R %z", "2026-03-01 04:00 -0530", Some(RECEIVED), true),
        ("%F %R%#z", "2026-03-01 10:30+01", Some(RECEIVED), false),
        ("%s", "1772357400", Some(RECEIVED), true),
        ("%m/%d/%Y", "03/01/26", None, false),
        ("%m/%d/%Y", "13/01/2026", None, false),
        ("%m/%d/%Y", "03/01/2026 09:30", None, false),
    ] {
        let format: TimeFormat = format.parse().unwrap();
        let read = format.read(text);
        assert_eq!(read.map(|read| read.micros), expected, "{text}");
        assert_eq!(read.is_some_and(|read| format.writes(read, text)), is_same, "{text}");
        assert_eq!(read.and_then(|read| format.write(read)).as_deref() == Some(text), is_same, "{text}");
    }
}
