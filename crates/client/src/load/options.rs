//! What the arguments of `loghold append` say about a load.

use std::path::{Path, PathBuf};

use cli::args::stream::{AppendArguments, InputFormat};
use intake::{BatchPath, CsvOptions, Format, ReadOptions};

#[derive(Clone, Debug)]
pub(crate) struct LoadOptions {
    pub(super) stream: String,
    pub(super) paths: Vec<PathBuf>,
    pub(super) format: InputFormat,
    pub(super) each: Option<BatchPath>,
    pub(super) read: ReadOptions,
    pub(super) like: Option<String>,
    pub(super) filename: Option<String>,
    pub(super) mode: Mode,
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

impl LoadOptions {
    pub(crate) fn new(arguments: &AppendArguments) -> LoadOptions {
        let text = &arguments.text;
        let csv = CsvOptions {
            delimiter: text.delimiter,
            escape: text.escape,
            has_header: text.header,
            columns: text.columns.iter().map(|name| name.trim().to_owned()).collect(),
        };
        LoadOptions {
            stream: arguments.stream.name.clone(),
            paths: arguments.files.clone(),
            format: arguments.format,
            each: arguments.each.clone(),
            read: ReadOptions {
                charset: text.encoding,
                skipped_lines: text.skip,
                csv,
                multiline: text.multiline.clone(),
                ..ReadOptions::default()
            },
            like: arguments.like.clone(),
            filename: arguments.filename.clone(),
            mode: match (arguments.resume, arguments.as_known) {
                (false, _) => Mode::AppendAgain,
                (true, false) => Mode::Resume,
                (true, true) => Mode::ResumeAsKnown,
            },
            is_strict: arguments.strict,
            is_dry_run: arguments.dry_run,
        }
    }

    pub(super) fn resumes(&self) -> bool {
        self.mode != Mode::AppendAgain
    }

    /// Returns whether all records are compared with the table before the first one is sent.
    pub(super) fn needs_trial(&self) -> bool {
        self.is_strict || self.is_dry_run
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
