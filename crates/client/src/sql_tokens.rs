//! Splits SQL into tokens, also while it is incomplete. Strings, quoted names and comments end where they do for the
//! server's parser, in which block comments do not nest.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword, a number, a parameter, or a name without quotes.
    Word,
    QuotedName,
    String,
    Comment,
    /// Any other single character.
    Symbol,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    pub(crate) text: &'a str,
    /// The byte offset in the input.
    pub(crate) start: usize,
    /// Whether the input ends before the closing quote, the `*/` or the line break.
    pub(crate) is_open: bool,
}

impl Token<'_> {
    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Returns whether this is one of the given keywords or symbols.
    pub(crate) fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.text.eq_ignore_ascii_case(text))
    }

    /// Returns a word, or a quoted name without its quotes.
    pub(crate) fn name(&self) -> Option<String> {
        match self.kind {
            Kind::Word => Some(self.text.to_owned()),
            Kind::QuotedName => {
                let (quote, rest) = self.text.split_at(1);
                let inner = if self.is_open { rest } else { rest.strip_suffix(quote)? };
                Some(inner.replace(&quote.repeat(2), quote))
            }
            _ => None,
        }
    }
}

/// Returns the first token that begins at the byte offset `from` or later.
pub(crate) fn next_token(sql: &str, from: usize) -> Option<Token<'_>> {
    let rest = sql.get(from..)?.trim_start();
    let first = rest.chars().next()?;
    let until = |opening: &str, closing: &str| {
        rest.get(opening.len()..)?.find(closing).map(|at| opening.len() + at + closing.len())
    };
    let (kind, length) = match first {
        '\'' => (Kind::String, quoted_length(rest, false)),
        '"' | '`' => (Kind::QuotedName, quoted_length(rest, false)),
        'e' | 'E' if rest.get(1..2) == Some("'") => {
            (Kind::String, quoted_length(&rest[1..], true).map(|length| length + 1))
        }
        '-' if rest.starts_with("--") => (Kind::Comment, until("--", "\n")),
        '/' if rest.starts_with("/*") => (Kind::Comment, until("/*", "*/")),
        _ if let Some(tag) = dollar_tag(rest) => (Kind::String, until(tag, tag)),
        _ if is_word_part(first) => (Kind::Word, rest.find(|c| !is_word_part(c)).or(Some(rest.len()))),
        _ => (Kind::Symbol, Some(first.len_utf8())),
    };
    let text = &rest[..length.unwrap_or(rest.len())];
    Some(Token { kind, text, start: sql.len() - rest.len(), is_open: length.is_none() })
}

pub(crate) fn tokens(sql: &str) -> impl Iterator<Item = Token<'_>> {
    std::iter::successors(next_token(sql, 0), |token| next_token(sql, token.end()))
}

fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$')
}

/// Returns the `$$` or `$tag$` with which `text` begins.
fn dollar_tag(text: &str) -> Option<&str> {
    let after =
        text.strip_prefix('$')?.trim_start_matches(|c| c != '$' && is_word_part(c)).strip_prefix('$')?;
    text.get(..text.len() - after.len())
}

/// Returns the length of the text up to the closing twin of its first character. A doubled quote does not close it.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, quote) = bytes.next()?;
    while let Some((at, byte)) = bytes.next() {
        if has_escapes && byte == b'\\' {
            bytes.next();
        } else if byte == quote && bytes.next_if(|(_, next)| *next == quote).is_none() {
            return Some(at + 1);
        }
    }
    None
}
