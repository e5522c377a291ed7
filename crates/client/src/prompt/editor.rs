//! Reads the prompt's input with `rustyline`, which provides editing, history and the display of completions.

use std::io;

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::interrupts::with_resize_signal;
use cli::terminal::notes::Notes;
use cli::terminal::output::print_message;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::MemHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::completion::complete;
use super::history::HistoryFile;
use super::schema::SchemaCache;
use super::statements::split;

const HISTORY_ENTRIES_MAX: usize = 10_000;

const INDENT: &str = "    ";

/// Returns whether `rustyline` can edit on this kind of terminal. Its own fallback does not handle Ctrl-C.
pub(super) fn supports_terminal() -> bool {
    let term = std::env::var_os("TERM").unwrap_or_default();
    !["dumb", "cons25", "emacs"].iter().any(|name| term.eq_ignore_ascii_case(name))
}

#[derive(Debug)]
pub(super) struct LineEditor {
    editor: Editor<SqlHelper, MemHistory>,
    schema: SchemaCache,
    history: Option<HistoryFile>,
    notes: Notes,
}

impl LineEditor {
    pub(super) fn new(
        schema: SchemaCache,
        history: Option<HistoryFile>,
        notes: Notes,
    ) -> CommandResult<LineEditor> {
        let config = Config::builder()
            .max_history_size(HISTORY_ENTRIES_MAX)
            .map_err(|error| terminal_error(&error))?
            .completion_type(CompletionType::List)
            .build();
        let mut editor = Editor::with_config(config).map_err(|error| terminal_error(&error))?;
        editor.set_helper(Some(SqlHelper(schema.clone())));
        let mut editor = LineEditor { editor, schema, history, notes };
        for entry in editor.with_history_file(HistoryFile::load).unwrap_or_default() {
            editor.editor.add_history_entry(entry).map_err(|error| terminal_error(&error))?;
        }
        Ok(editor)
    }

    /// Reads complete statements. Returns `None` at the end of the input.
    pub(super) fn read(&mut self, prompt: &str) -> CommandResult<Option<String>> {
        let input = loop {
            match with_resize_signal(|| self.editor.readline(prompt))? {
                Ok(input) => break input,
                Err(ReadlineError::Eof) => return Ok(None),
                Err(ReadlineError::Interrupted | ReadlineError::Signal(_)) => {}
                Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    print_message("the input is not UTF-8");
                }
                Err(error) => return Err(terminal_error(&error)),
            }
        };
        if self.editor.add_history_entry(input.trim()).map_err(|error| terminal_error(&error))? {
            self.with_history_file(|file| file.append(input.trim()));
        }
        Ok(Some(input))
    }

    /// Discards the keys that the editor has read ahead, such as the rest of a paste. Only a new editor has none.
    pub(super) fn without_pending_input(self) -> CommandResult<LineEditor> {
        let LineEditor { mut editor, schema, history, notes } = self;
        let entries = std::mem::take(editor.history_mut());
        // An editor restores the earlier signal handlers when it is dropped, so two must not overlap.
        drop(editor);
        let new = LineEditor::new(schema, None, notes)?;
        let mut new = LineEditor { history, ..new };
        *new.editor.history_mut() = entries;
        Ok(new)
    }

    /// After the first error, the history is kept only in memory.
    fn with_history_file<T>(&mut self, action: impl FnOnce(&HistoryFile) -> io::Result<T>) -> Option<T> {
        let file = self.history.as_ref()?;
        match action(file) {
            Ok(result) => Some(result),
            Err(error) => {
                self.notes.note(&format!("cannot save the history: {}: {error}", file.path.display()));
                self.history = None;
                None
            }
        }
    }
}

fn terminal_error(error: &ReadlineError) -> CommandError {
    CommandError::new(Exit::Error, format!("reading the terminal: {error}"))
}

#[derive(Debug)]
struct SqlHelper(SchemaCache);

impl Helper for SqlHelper {}

impl Highlighter for SqlHelper {}

impl Validator for SqlHelper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        Ok(split(context.input()).map_or(ValidationResult::Incomplete, |_| ValidationResult::Valid(None)))
    }
}

impl Completer for SqlHelper {
    type Candidate = String;

    fn complete(
        &self,
        input: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        // Tab indents a continuation line. Terminals without bracketed paste send the tabs of pasted SQL as keys.
        if input[..cursor].trim_end_matches(' ').ends_with('\n') {
            return Ok((cursor, vec![INDENT.to_owned()]));
        }
        Ok(complete(input, cursor, |tables| self.0.get(tables)))
    }
}

/// Stands on an empty continuation line, which has no prompt and could be mistaken for a running query.
#[derive(Debug)]
struct ContinuationHint;

impl Hint for ContinuationHint {
    fn display(&self) -> &'static str {
        "  (end the statement with ;)"
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for SqlHelper {
    type Hint = ContinuationHint;

    fn hint(&self, input: &str, cursor: usize, _: &Context<'_>) -> Option<ContinuationHint> {
        (cursor == input.len() && input.ends_with('\n') && split(input).is_none()).then_some(ContinuationHint)
    }
}
