//! The tab-separated dumps of `PostgreSQL` and `ClickHouse`. They have backslash escapes, and no quoting.

/// How both write NULL, also in `ClickHouse`'s CSV.
pub(super) const NULL: &[u8] = br"\N";

/// Returns whether input with this escape character is a dump. Spark escapes quotes with a backslash too, but a dump never
/// does.
pub(super) fn is_dump(head: &[u8], delimiter: u8, escape: Option<u8>) -> bool {
    let mut escaped = head.iter().copied();
    let mut has_escaped_quote = false;
    while escaped.any(|byte| byte == b'\\') {
        has_escaped_quote |= escaped.next() == Some(b'"');
    }
    (delimiter, escape) == (b'\t', Some(b'\\')) && !has_escaped_quote && !head.starts_with(b"\"")
}

/// Appends the value of a cell. Returns `None` for an escape that no dump has.
pub(super) fn unescape(cell: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut bytes = cell.iter().copied();
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'\\' => match bytes.next()? {
                b'0' => 0,
                b'b' => 0x08,
                b't' => b'\t',
                b'n' => b'\n',
                b'v' => 0x0b,
                b'f' => 0x0c,
                b'r' => b'\r',
                itself @ (b'\\' | b'\'') => itself,
                _ => return None,
            },
            other => other,
        });
    }
    Some(())
}
