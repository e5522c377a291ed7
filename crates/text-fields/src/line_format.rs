//! `LineFormat`: how a line splits into fields.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use crate::field::Field;
use crate::pattern::Pattern;
use crate::splice::{Splice, offset_in};
use crate::{access_log, cri, logfmt, syslog};

/// Most lines have fewer fields, so that parsing one allocates once.
const USUAL_FIELDS: usize = 12;

/// How a line splits into fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineFormat {
    /// `key=value` pairs.
    Logfmt,
    /// The common and the combined log format of Apache and nginx.
    AccessLog,
    /// RFC 5424, RFC 3164, and the files of syslog daemons.
    Syslog,
    /// Literal text with placeholders.
    Pattern(Pattern),
    /// The log files of containers.
    Cri,
    /// Syslog that also reads the tags of macOS.
    SyslogV2,
    /// A pattern that ignores padding, and takes whole timestamps.
    PatternV2(Pattern),
}

/// What [`LineFormat::edit`] does with the value of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// The value stays.
    Keep,
    /// The value becomes missing. The line still matches, and its other fields keep their values.
    Remove,
    /// These parts of the field's `text` change.
    Within(Vec<Splice>),
}

impl LineFormat {
    /// Returns version 2 of this format, if it has one. Its text is the same, and is parsed as version 1.
    #[must_use]
    pub fn into_v2(self) -> LineFormat {
        match self {
            LineFormat::Syslog => LineFormat::SyslogV2,
            LineFormat::Pattern(pattern) => LineFormat::PatternV2(pattern),
            other => other,
        }
    }

    /// Returns whether it is version 2 of its format.
    pub fn is_v2(&self) -> bool {
        matches!(self, LineFormat::SyslogV2 | LineFormat::PatternV2(_))
    }

    /// Returns the pattern of either version.
    pub fn pattern(&self) -> Option<&Pattern> {
        match self {
            LineFormat::Pattern(pattern) | LineFormat::PatternV2(pattern) => Some(pattern),
            _ => None,
        }
    }

    /// Returns the fields of a line in their order, or `None` if it does not match. A line break at its end is ignored. Only
    /// logfmt can have a key twice.
    ///
    /// `received_micros` is the arrival of the line, which supplies the year that a timestamp of RFC 3164 lacks.
    pub fn parse<'a>(&'a self, line: &'a str, received_micros: Option<i64>) -> Option<Vec<Field<'a>>> {
        let line = line.trim_end_matches(['\n', '\r']);
        let mut fields = Vec::with_capacity(USUAL_FIELDS);
        match self {
            LineFormat::Logfmt => logfmt::parse(line, &mut fields),
            LineFormat::AccessLog => access_log::parse(line, &mut fields),
            LineFormat::Syslog => syslog::parse(line, received_micros, &mut fields),
            LineFormat::Pattern(pattern) => pattern.parse(line, &mut fields),
            LineFormat::Cri => cri::parse(line, &mut fields),
            LineFormat::SyslogV2 => syslog::parse_v2(line, received_micros, &mut fields),
            LineFormat::PatternV2(pattern) => pattern.parse_v2(line, received_micros, &mut fields),
        }?;
        Some(fields)
    }

    /// Returns the splices that give a line other values, and none if it does not match. Missing values are not offered,
    /// and neither are syslog's facility and severity, which share one number.
    pub fn edit(&self, line: &str, mut choose: impl FnMut(&Field<'_>) -> Edit) -> Vec<Splice> {
        let mut splices = Vec::new();
        for field in self.parse(line, None).unwrap_or_default() {
            let Some(source) = field.source.filter(|_| !field.text.is_empty()) else { continue };
            let start = offset_in(line, source);
            match choose(&field) {
                Edit::Keep => {}
                Edit::Remove => splices.push(Splice { range: start..start + source.len(), text: field.nil }),
                Edit::Within(mut within) => {
                    match field.text {
                        Cow::Borrowed(text) => Splice::relocate(&mut within, offset_in(line, text), []),
                        // Only the quoted values of logfmt are decoded.
                        Cow::Owned(_) => logfmt::relocate(&mut within, start, source),
                    }
                    splices.append(&mut within);
                }
            }
        }
        splices
    }

    /// Returns whether some line can have a field with this key.
    pub fn may_have(&self, key: &str) -> bool {
        match self {
            LineFormat::Logfmt => true,
            LineFormat::AccessLog => access_log::KEYS.contains(&key),
            LineFormat::Syslog => syslog::KEYS.contains(&key),
            LineFormat::SyslogV2 => syslog::KEYS.contains(&key) || key == syslog::DETAIL,
            LineFormat::Cri => cri::KEYS.contains(&key),
            LineFormat::Pattern(pattern) | LineFormat::PatternV2(pattern) => {
                pattern.keys().any(|own| own == key)
            }
        }
    }

    /// Returns the named format that a line appears to have. This is stricter than [`LineFormat::parse`], because much
    /// other text happens to match.
    pub fn recognize(line: &str) -> Option<LineFormat> {
        [LineFormat::AccessLog, LineFormat::Cri, LineFormat::Syslog, LineFormat::Logfmt].into_iter().find(
            |format| {
                let Some(fields) = format.parse(line, None) else { return false };
                let has = |key: &str| fields.iter().any(|field| field.key == key && !field.text.is_empty());
                // In `2026-03-01T09:30:00Z INFO main: started`, the level is no host.
                let is_host = |field: &Field<'_>| {
                    field.key == "host" && !field.text.bytes().all(|byte| byte.is_ascii_uppercase())
                };
                match format {
                    LineFormat::Logfmt => fields.iter().filter(|field| !field.text.is_empty()).count() > 1,
                    LineFormat::Syslog => {
                        has("facility") || (has("time") && has("app") && fields.iter().any(is_host))
                    }
                    _ => has("time"),
                }
            },
        )
    }
}

impl FromStr for LineFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<LineFormat, String> {
        Ok(match text.trim().to_ascii_lowercase().as_str() {
            "logfmt" => LineFormat::Logfmt,
            "access_log" | "nginx" | "apache" | "common" | "combined" => LineFormat::AccessLog,
            "syslog" | "rfc3164" | "rfc5424" => LineFormat::Syslog,
            "cri" => LineFormat::Cri,
            _ => LineFormat::Pattern(text.parse()?),
        })
    }
}

impl fmt::Display for LineFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LineFormat::Logfmt => f.write_str("logfmt"),
            LineFormat::AccessLog => f.write_str("access_log"),
            LineFormat::Syslog | LineFormat::SyslogV2 => f.write_str("syslog"),
            LineFormat::Cri => f.write_str("cri"),
            LineFormat::Pattern(pattern) | LineFormat::PatternV2(pattern) => pattern.fmt(f),
        }
    }
}
