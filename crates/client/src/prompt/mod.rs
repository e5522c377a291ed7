//! The SQL prompt, which `loghold query` opens on a terminal if it gets no query.

mod completion;
mod editor;
mod history;
mod names;
mod plain;
mod schema;
mod statements;

use std::io::{IsTerminal, stdout};

use api::reports::protocol;
use clap::ValueEnum;
use cli::args::Output;
use cli::args::settings::Settings;
use cli::args::stream::QueryArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::interrupts::Interrupts;
use cli::process::runtime::multi_thread_runtime;
use cli::terminal::output::{print_error, print_message};
use host::Clock;
use tokio::runtime::Handle;

use self::editor::LineEditor;
use self::history::HistoryFile;
use self::schema::SchemaCache;
use self::statements::Statement;
use crate::client::ApiClient;
use crate::query::{print_query, query_rows};

const PROMPT: &str = "loghold> ";

const HELP: &str = r"A statement ends with ; and may have several lines.
Tab completes keywords, tables and columns.
Up recalls earlier input, and Ctrl+R searches it.
Ctrl+C cancels a query, or clears the input.

  .tables       \dt        List the tables
  .schema NAME  \d NAME    List the columns of a table
  .mode FORMAT             Choose table, vertical, csv, sheet, json, jsonl or raw
                \x         Switch between table and vertical
  .help         \?         Show this help
  .quit         \q         Quit (also exit or Ctrl+D)";

const MODE_HINT: &str = "the formats are table, vertical, csv, sheet, json, jsonl and raw";

/// What follows a statement.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Continue,
    Cancelled,
    Quit,
}

#[derive(Debug)]
struct Prompt {
    client: ApiClient,
    settings: Settings,
    runtime: Handle,
    interrupts: Interrupts,
}

/// Reads and runs statements until the user quits or the input ends.
pub fn run(arguments: &QueryArguments, settings: &Settings) -> CommandResult<Exit> {
    if settings.global.output == Output::Parquet {
        return Err(CommandError::usage("no query is given").hint(
            "a Parquet file holds one query result: try `loghold query -o parquet 'FROM NAME' > \
             FILE.parquet`",
        ));
    }
    let mut client = ApiClient::new(&arguments.server, settings)?;
    client.bypasses_cache = arguments.no_cache;
    let interrupts = Interrupts::listen()?;
    // The runtime's own thread closes the connection of a cancelled query while this one waits for input.
    let runtime = multi_thread_runtime(1, "client")?;
    let mut prompt =
        Prompt { client, settings: settings.clone(), runtime: runtime.handle().clone(), interrupts };
    let exit = prompt.run(!arguments.no_history);
    runtime.shutdown_background();
    exit
}

/// Removes the position from an error in a statement that the user has not typed.
fn without_position(error: CommandError) -> CommandError {
    CommandError { message: protocol::without_position(&error.message).to_owned(), ..error }
}

impl Prompt {
    fn run(&mut self, keeps_history: bool) -> CommandResult<Exit> {
        let preflight = self.interrupts.run(query_rows(&self.client, "SHOW TABLES"));
        if self.runtime.block_on(preflight).transpose()?.is_none() {
            return Ok(Exit::Interrupted);
        }

        let notes = self.client.notes.clone();
        if !notes.is_quiet() {
            print_message(&format!(
                "Connected to {}. End a statement with ; or type help.",
                self.client.server
            ));
        }

        let mut editor = None;
        if stdout().is_terminal() && editor::supports_terminal() {
            let schema = SchemaCache::start(&self.client, self.runtime.clone())?;
            let history = if keeps_history { HistoryFile::of_user() } else { None };
            editor = Some(LineEditor::new(schema, history, notes.clone())?);
        }

        loop {
            let input = match &mut editor {
                Some(editor) => editor.read(PROMPT)?,
                None => self.runtime.block_on(plain::read(PROMPT, &mut self.interrupts))?,
            };
            let Some(input) = input else { return Ok(Exit::Done) };
            match self.execute_all(&input) {
                Ok(Outcome::Continue) => {}
                Ok(Outcome::Quit) => return Ok(Exit::Done),
                Ok(Outcome::Cancelled) => {
                    // The terminal has echoed ^C, perhaps in the middle of a row.
                    print_message("");
                    notes.note("the query was cancelled");
                    editor = editor.map(LineEditor::without_pending_input).transpose()?;
                }
                Err(failure) if failure.exit == Exit::PipeClosed => return Err(failure),
                Err(failure) => print_error(&failure),
            }
        }
    }

    /// Runs the statements of one input in order, until one fails or is cancelled.
    fn execute_all(&mut self, input: &str) -> CommandResult<Outcome> {
        self.interrupts.clear();
        for statement in statements::split(input).unwrap_or_default() {
            let outcome = match statement {
                Statement::Sql(sql) => self.query(sql)?,
                Statement::Command { name, argument } => self.command(name, argument)?,
            };
            if outcome != Outcome::Continue {
                return Ok(outcome);
            }
        }
        Ok(Outcome::Continue)
    }

    fn query(&mut self, sql: &str) -> CommandResult<Outcome> {
        let clock = Clock::system();
        let started_at = clock.monotonic();
        let query = self.interrupts.run(print_query(&self.client, sql, &self.settings));
        if self.runtime.block_on(query).transpose()?.is_none() {
            return Ok(Outcome::Cancelled);
        }
        if !self.client.notes.is_quiet() {
            let elapsed = clock.monotonic().saturating_sub(started_at);
            print_message(&format!("time: {:.3} s", elapsed.as_secs_f64()));
        }
        Ok(Outcome::Continue)
    }

    fn command(&mut self, name: &str, argument: &str) -> CommandResult<Outcome> {
        match (name.to_lowercase().as_str(), argument) {
            ("exit" | "quit" | ".exit" | ".quit" | ".q" | r"\q" | r"\quit", _) => return Ok(Outcome::Quit),
            (".tables" | ".schema" | r"\d" | r"\dt" | r"\d+" | r"\dt+", "") => {
                return self.query("SHOW TABLES");
            }
            (".schema" | r"\d" | r"\d+", table) => {
                let table = if table.contains('"') { table.to_owned() } else { names::quote_path(table) };
                return self.query(&format!("DESCRIBE {table}")).map_err(without_position);
            }
            ("help" | ".help" | r"\?" | r"\h", _) => print_message(HELP),
            (".mode", format) => {
                let output = Output::from_str(format, true).ok().filter(|output| *output != Output::Parquet);
                let unknown = || {
                    CommandError::usage(format!("the format {format:?} is not available at the prompt"))
                        .hint(MODE_HINT)
                };
                self.set_output(output.ok_or_else(unknown)?);
            }
            (r"\x", "") if self.settings.global.output == Output::Vertical => self.set_output(Output::Table),
            (r"\x", "" | "on") => self.set_output(Output::Vertical),
            (r"\x", "off" | "auto") => self.set_output(Output::Table),
            _ => {
                let message = format!("there is no command {name} {argument}");
                return Err(CommandError::usage(message.trim_end()).hint("`help` lists the commands"));
            }
        }
        Ok(Outcome::Continue)
    }

    fn set_output(&mut self, output: Output) {
        let mut global = self.settings.global.clone();
        global.output = output;
        self.settings = Settings::resolve(&global, |name| std::env::var_os(name));
        if let Some(format) = output.to_possible_value() {
            self.client.notes.note(&format!("the format is now {}", format.get_name()));
        }
    }
}
