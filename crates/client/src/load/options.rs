//! What the arguments of `loghold append` say about a load.

use std::path::{Path, PathBuf};

use cli::args::stream::{AppendArguments, InputFormat};
use cli::process::exit::{CommandError, CommandResult};
use intake::{BatchPath, CsvOptions, Format, ReadOptions};
use quantity::shell_word;
use sealer::Pin;

/// The column of the lines of text.
pub(super) const TEXT: &str = "_text";

#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct LoadOptions {
    pub(crate) stream: String,
    pub(super) paths: Vec<PathBuf>,
    pub(super) format: InputFormat,
    pub(crate) each: Option<BatchPath>,
    pub(super) read: ReadOptions,
    pub(super) like: Option<String>,
    pub(super) filename: Option<String>,
    pub(super) mode: Mode,
    pub(super) parse: Option<ParseOption>,
    pub(super) follows: bool,
    pub(super) is_complete: bool,
    pub(super) is_strict: bool,
    pub(super) is_dry_run: bool,
}

/// What happens to the files that the stream knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    AppendAgain,
    Resume,
    /// Like `Resume`, but a doubtful file counts as the known one.
    ResumeAsKnown,
}

/// The argument of `--parse`.
#[derive(Clone, Debug)]
pub(super) enum ParseOption {
    Detect,
    Pin(Pin),
}

impl ParseOption {
    fn new(format: &str) -> CommandResult<ParseOption> {
        if format == "auto" {
            return Ok(ParseOption::Detect);
        }
        let pin = Pin::newest(TEXT, &format!("fields({format})"), &[]);
        pin.map(ParseOption::Pin).map_err(|reason| CommandError::usage(format!("--parse: {reason}")))
    }
}

impl LoadOptions {
    pub(crate) fn new(arguments: &AppendArguments) -> CommandResult<LoadOptions> {
        let text = &arguments.text;
        let csv = CsvOptions {
            delimiter: text.delimiter,
            escape: text.escape,
            has_header: text.header,
            columns: text.columns.iter().map(|name| name.trim().to_owned()).collect(),
        };
        Ok(LoadOptions {
            stream: arguments.stream.name.clone(),
            paths: arguments.files.clone(),
            format: arguments.format,
            each: arguments.each.clone(),
            read: ReadOptions {
                charset: text.encoding,
                skipped_lines: text.skip,
                csv,
                multiline: text.multiline.clone(),
                skips_leading_nuls: true,
                ..ReadOptions::default()
            },
            like: arguments.like.clone(),
            filename: arguments.filename.clone(),
            mode: match (arguments.resume || arguments.follow, arguments.as_known) {
                (false, _) => Mode::AppendAgain,
                (true, false) => Mode::Resume,
                (true, true) => Mode::ResumeAsKnown,
            },
            parse: text.parse.as_deref().map(ParseOption::new).transpose()?,
            follows: arguments.follow,
            is_complete: arguments.complete,
            is_strict: arguments.strict,
            is_dry_run: arguments.dry_run,
        })
    }

    pub(super) fn resumes(&self) -> bool {
        self.mode != Mode::AppendAgain
    }

    /// Returns whether all records are compared with the table before the first one is sent.
    pub(super) fn needs_trial(&self) -> bool {
        self.is_strict || self.is_dry_run
    }

    /// Returns the stream and a file, as the last words of a command.
    pub(super) fn arguments_for(&self, path: &Path) -> String {
        let path = path.to_string_lossy();
        let dashes =
            if self.stream.starts_with('-') || (path.starts_with('-') && path != "-") { "-- " } else { "" };
        format!("{dashes}{} {}", shell_word(&self.stream), shell_word(&*path))
    }

    /// Returns the format of a file, as far as the options and its name tell.
    pub(super) fn format_of(&self, path: &Path) -> Format {
        match self.format {
            InputFormat::Auto if self.read.multiline.is_some() => Format::Lines,
            InputFormat::Auto => {
                match Format::from_file_name(&path.file_name().unwrap_or_default().to_string_lossy()) {
                    Format::Unknown | Format::JsonOrLines if self.read.csv != CsvOptions::default() => {
                        Format::Csv
                    }
                    named => named,
                }
            }
            InputFormat::Json => Format::Json,
            InputFormat::Csv => Format::Csv,
            InputFormat::Lines => Format::Lines,
        }
    }
}
