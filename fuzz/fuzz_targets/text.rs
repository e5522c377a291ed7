//! Reads any text as a line of each format. Its first line also serves as a pattern and as a time format.
//!
//! Removing a value must change no other field, and a time format must know what it writes.

#![no_main]

use text_fields::{Edit, Field, LineFormat, Splice, TimeFormat};

/// 2026-03-01T09:30:00Z
const RECEIVED: i64 = 1_772_357_400_000_000;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Ok(text) = str::from_utf8(input) else { return };
    let (first, line) = text.split_once('\n').unwrap_or(("", text));
    let _recognized = LineFormat::recognize(line);
    let named = [
        LineFormat::Logfmt,
        LineFormat::AccessLog,
        LineFormat::Syslog,
        LineFormat::SyslogV2,
        LineFormat::Cri,
    ];
    let parsed: Option<LineFormat> = first.parse().ok();
    for format in named.into_iter().chain(parsed.clone()).chain(parsed.map(LineFormat::into_v2)) {
        assert_eq!(format.to_string().parse().as_ref(), Ok(&format));
        check_line(&format, line);
    }
    if let Ok(format) = first.parse::<TimeFormat>()
        && let Some(timestamp) = format.read(line)
    {
        assert_eq!(format.writes(timestamp, line), format.write(timestamp).as_deref() == Some(line));
    }
});

fn check_line(format: &LineFormat, line: &str) {
    let Some(before) = format.parse(line, Some(RECEIVED)) else { return };
    for field in &before {
        assert!(format.may_have(field.key));
        assert!(!field.is_number() || field.text.parse::<f64>().is_ok());
        let _micros = field.micros();
    }
    for key in before.iter().take(16).map(|field| field.key) {
        let remove = |field: &Field<'_>| if field.key == key { Edit::Remove } else { Edit::Keep };
        let Some(edited) = Splice::apply(&format.edit(line, remove), line.as_bytes()) else { continue };
        let edited = String::from_utf8(edited).expect("only whole characters are removed");
        let after = format.parse(&edited, Some(RECEIVED)).expect("the line still matches");
        let kept = before.iter().filter(|field| field.key != key && !field.text.is_empty());
        assert!(kept.eq(after.iter().filter(|field| !field.text.is_empty())));
    }
}
