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
    /// Whether the command is run again and again, on files that programs may still write.
    pub(super) resumes: bool,
    pub(super) follows: bool,
    pub(super) is_complete: bool,
    pub(super) strictness: Strictness,
    pub(crate) is_table_only: bool,
    pub(super) is_dry_run: bool,
}

/// What happens to the files that the stream knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// The records that it has are skipped, and a doubtful file is refused.
    Once,
    /// Like `Once`, but a doubtful file counts as the known one.
    AsKnown,
    Again,
}

/// Which input is refused if the table would not show it as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Strictness {
    Lenient,
    Files,
    /// Pipes too, and JSON with other keys than the table's.
    All,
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
        if let Some(dir) = arguments.files.iter().find(|path| arguments.as_known && path.is_dir()) {
            return Err(CommandError::usage(format!(
                "--as-known takes no directory, such as {}",
                dir.display()
            ))
            .hint("name the refused files, so that no new one is skipped"));
        }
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
            mode: match (arguments.again, arguments.as_known) {
                (true, _) => Mode::Again,
                (false, false) => Mode::Once,
                (false, true) => Mode::AsKnown,
            },
            resumes: arguments.resume || arguments.follow,
            parse: text.parse.as_deref().map(ParseOption::new).transpose()?,
            follows: arguments.follow,
            is_complete: arguments.complete,
            strictness: match (arguments.lenient || arguments.follow, arguments.strict) {
                (true, _) => Strictness::Lenient,
                (false, false) => Strictness::Files,
                (false, true) => Strictness::All,
            },
            is_table_only: arguments.table_only,
            is_dry_run: arguments.dry_run,
        })
    }

    pub(crate) fn skips_known(&self) -> bool {
        self.mode != Mode::Again
    }

    pub(super) fn is_strict(&self) -> bool {
        self.strictness != Strictness::Lenient
    }

    /// Returns whether all records of files are compared with the table before the first one is sent.
    pub(super) fn needs_trial(&self) -> bool {
        self.is_strict() || self.is_dry_run
    }

    /// Returns whether a pipe is saved to a file first, to be checked like one.
    pub(super) fn spools_pipes(&self) -> bool {
        self.strictness == Strictness::All || self.is_dry_run
    }

    /// Returns the command that loads one file with a further `option`, for a hint.
    pub(super) fn command_with(&self, option: &str, path: &Path) -> String {
        let resume = if self.resumes { "--resume " } else { "" };
        let path = path.to_string_lossy();
        let dashes =
            if self.stream.starts_with('-') || (path.starts_with('-') && path != "-") { "-- " } else { "" };
        format!("loghold append {resume}{option} {dashes}{} {}", shell_word(&self.stream), shell_word(&*path))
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
