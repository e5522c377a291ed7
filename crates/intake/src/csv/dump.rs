//! The tab-separated dumps of `PostgreSQL` and `ClickHouse`. They have backslash escapes, and no quoting.

/// How both write NULL, also in `ClickHouse`'s CSV.
pub(super) const NULL: &[u8] = br"\N";

/// The line with which `PostgreSQL` ends the data.
pub(super) const END: &[u8] = br"\.";

/// Returns whether input with this escape character is a dump. Spark has it too, but only for quotes within quoted cells.
pub(super) fn is_dump(head: &[u8], delimiter: u8, escape: Option<u8>) -> bool {
    let mut bytes = head.iter().copied();
    let escaped: Vec<u8> =
        std::iter::from_fn(|| bytes.any(|byte| byte == b'\\').then(|| bytes.next())?).collect();
    let has_quoted_cell = || head.split(|byte| b"\t\n".contains(byte)).any(|cell| cell.starts_with(b"\""));
    let is_quoted =
        escaped.contains(&b'"') || (escaped.iter().all(|byte| *byte == b'\\') && has_quoted_cell());
    (delimiter, escape) == (b'\t', Some(b'\\')) && !is_quoted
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
