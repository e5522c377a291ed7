//! The target and the options of `COPY`. Only `TO STDOUT` is accepted: no statement touches a file or runs a program.

use datafusion::arrow::datatypes::Fields;
use datafusion::error::Result;
use datafusion::sql::sqlparser::tokenizer::Token;
use engine_rows::postgres::{CopyFormat, CsvQuoting, LineFormat, sql_error};

use crate::error::{rejected, unsupported};
use crate::postgres::tokens::{Setting, Tokens};

/// The options of each format.
const BINARY_OPTIONS: &[&str] = &["format", "encoding"];
const TEXT_OPTIONS: &[&str] = &["format", "encoding", "delimiter", "null", "header"];
const CSV_OPTIONS: &[&str] =
    &["format", "encoding", "delimiter", "null", "header", "quote", "escape", "force_quote"];

/// The options as the statement gives them, each at most once.
pub(super) struct CopyOptions(Vec<Setting>);

/// Reads a `COPY` from its `TO` on.
pub(super) fn parse_target(mut tokens: Tokens<'_>) -> Result<CopyOptions> {
    if !tokens.take_word("TO") {
        return Err(tokens.expected("TO"));
    }
    if !tokens.take_word("STDOUT") {
        let hint = "write TO STDOUT; in psql, \\copy saves the rows to a local file";
        return Err(rejected("0A000", "COPY to a file or a program is not supported", hint));
    }

    tokens.take_word("WITH");
    let settings = match tokens.parenthesized()? {
        Some(list) => list.settings()?,
        None => legacy_settings(&mut tokens)?,
    };
    tokens.ensure_end()?;

    let mut options = CopyOptions(Vec::new());
    for setting in settings {
        if !CSV_OPTIONS.contains(&setting.name.as_str()) {
            let message = format!("the option {} of COPY is not supported", setting.name.to_uppercase());
            return Err(rejected(
                "0A000",
                message,
                format!("there are {}", CSV_OPTIONS.join(", ").to_uppercase()),
            ));
        }
        if options.get(&setting.name).is_some() {
            return Err(sql_error("42601", "conflicting or redundant options"));
        }
        options.0.push(setting);
    }
    Ok(options)
}

/// Reads options without parentheses, as in `DELIMITER AS ';' CSV HEADER FORCE QUOTE *`.
fn legacy_settings(tokens: &mut Tokens<'_>) -> Result<Vec<Setting>> {
    let mut settings = Vec::new();
    while !tokens.peek_word().is_empty() {
        let word = tokens.value()?;
        let (name, values) = match word.as_str() {
            "binary" | "csv" => ("format", vec![word.clone()]),
            "force" if tokens.take_word("QUOTE") => ("force_quote", tokens.values(&Token::Comma)?),
            name @ ("delimiter" | "null" | "quote" | "escape" | "encoding") => {
                tokens.take_word("AS");
                (name, vec![tokens.value()?])
            }
            name => (name, Vec::new()),
        };
        settings.push(Setting { name: name.to_owned(), values });
    }
    Ok(settings)
}

impl CopyOptions {
    /// Checks the options, and returns the format for a result with these columns.
    pub(super) fn format(&self, fields: &Fields) -> Result<CopyFormat> {
        let format = self.text("format", "text")?;
        let accepted = match format {
            "binary" => BINARY_OPTIONS,
            "text" => TEXT_OPTIONS,
            "csv" => CSV_OPTIONS,
            _ => return Err(sql_error("22023", format!("COPY format \"{format}\" not recognized"))),
        };

        let has_header = self.get("header").map_or(Ok(false), Setting::is_on)?;
        let is_idle = |setting: &Setting| setting.name == "header" && !has_header;
        if let Some(setting) = self.0.iter().find(|it| !accepted.contains(&it.name.as_str()) && !is_idle(it))
        {
            return Err(unsupported(format!("the format {format} takes no {}", setting.name.to_uppercase())));
        }
        if !["utf8", "utf-8"].contains(&self.text("encoding", "utf8")?.to_lowercase().as_str()) {
            return Err(unsupported("COPY writes only the encoding UTF8"));
        }

        let lines = match format {
            "binary" => return Ok(CopyFormat::Binary),
            "csv" => LineFormat {
                delimiter: self.character("delimiter", b',')?,
                null: self.text("null", "")?.to_owned(),
                has_header,
                quoting: Some(self.quoting(fields)?),
            },
            _ => LineFormat {
                delimiter: self.character("delimiter", b'\t')?,
                null: self.text("null", "\\N")?.to_owned(),
                has_header,
                quoting: None,
            },
        };
        ensure_unambiguous(&lines)?;
        Ok(CopyFormat::Lines(lines))
    }

    fn quoting(&self, fields: &Fields) -> Result<CsvQuoting> {
        let forced = self.get("force_quote").map_or(&[][..], |setting| &setting.values);
        let matches = |name: &str, column: &str| name == "*" || name.to_lowercase() == column.to_lowercase();
        if let Some(name) = forced.iter().find(|name| !fields.iter().any(|field| matches(name, field.name())))
        {
            return Err(sql_error("42703", format!("there is no column {name}")));
        }
        let is_forced = fields.iter().map(|field| forced.iter().any(|name| matches(name, field.name())));
        let quote = self.character("quote", b'"')?;
        Ok(CsvQuoting { quote, escape: self.character("escape", quote)?, is_forced: is_forced.collect() })
    }

    fn get(&self, name: &str) -> Option<&Setting> {
        self.0.iter().find(|setting| setting.name == name)
    }

    fn text(&self, name: &str, default: &'static str) -> Result<&str> {
        self.get(name).map_or(Ok(default), Setting::text)
    }

    fn character(&self, name: &str, default: u8) -> Result<u8> {
        let Some(setting) = self.get(name) else { return Ok(default) };
        match setting.text()?.as_bytes() {
            [character] => Ok(*character),
            _ => Err(unsupported(format!("COPY {name} must be a single one-byte character"))),
        }
    }
}

/// Rejects the options with which the output could not be read back.
fn ensure_unambiguous(format: &LineFormat) -> Result<()> {
    let delimiter = format.delimiter;
    let quote = format.quoting.as_ref().map(|quoting| quoting.quote);
    // After a backslash, these have a meaning of their own.
    let is_escape = |byte| quote.is_none() && matches!(byte, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9');
    if matches!(delimiter, b'\n' | b'\r') || is_escape(delimiter) || Some(delimiter) == quote {
        return Err(sql_error("22023", format!("COPY delimiter cannot be \"{}\"", char::from(delimiter))));
    }
    if format
        .null
        .bytes()
        .any(|byte| matches!(byte, b'\n' | b'\r') || byte == delimiter || Some(byte) == quote)
    {
        return Err(sql_error(
            "22023",
            "the NULL of COPY cannot have a line break, the delimiter or the quote",
        ));
    }
    Ok(())
}
