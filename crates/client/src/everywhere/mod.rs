//! `loghold erase --everywhere`: finds a value in all streams, erases its records, and searches again.

mod search;

use std::collections::BTreeMap;
use std::path::Path;

use api::reports::erasure::{BEYOND_REACH, ErasingReport};
use api::reports::table::StreamsReport;
use cli::args::settings::Settings;
use cli::args::stream::EraseEverywhereArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_text;
use cli::process::runtime::current_thread_runtime;
use cli::terminal::confirm::{confirm, confirm_after_input};
use cli::terminal::output::{escape_control, print_message, print_object};
use cli::text::timestamp::format_timestamp;
use host::Clock;
use ngram_filter::Word;
use quantity::counted;
use rtrans::Place;
use serde::Serialize;

use crate::client::ApiClient;
use crate::erase::{erase, erase_batch, last_place, validate_ids};
use crate::everywhere::search::{Matches, Needle, search};

const VALUE_BYTES_MAX: usize = 4096;

const COPY: &str = "copy the stream under other names, and remove it";

const NOT_SEARCHED: [&str; 3] = [
    "files that retention or a dropped column has replaced, until their grace period ends",
    "the value within longer words, or in another encoding, such as Base64, %40 for @, or a binary format without a schema",
    "a single log and the tables of plans, other namespaces, and the texts of views, alert rules and schemas",
];

/// What the command has found and done. It never has the value.
#[derive(Debug, Serialize)]
struct Receipt {
    /// When the last search has ended.
    searched_at: String,
    streams_searched: usize,
    /// In a dry run, what would be erased.
    erased: Vec<StreamMatches>,
    /// What the server deletes by itself.
    waiting: Vec<String>,
    /// What it still holds, and will not delete without somebody's action.
    left: Vec<String>,
    beyond_reach: Vec<&'static str>,
}

#[derive(Debug, Serialize)]
struct StreamMatches {
    stream: String,
    records: u64,
    columns: BTreeMap<String, u64>,
}

/// The result of searching one stream, and the position as of which its ids are valid.
type Searched = (String, CommandResult<(Matches, Option<Place>)>);

/// Runs the command.
pub fn run(arguments: &EraseEverywhereArguments, settings: &Settings) -> CommandResult<Exit> {
    let EraseEverywhereArguments { value, dry_run, yes, server } = arguments;
    let needle = needle_of(value)?;
    // The prompt may block for minutes, so each step has its own connections.
    let connect = || ApiClient::new(server, settings);
    let found = current_thread_runtime()?.block_on(search_all(&connect()?, &needle))?;

    let preview = Receipt::of_search(&found, &needle);
    if *dry_run {
        print_object(settings.format, &preview, || preview.lines("matches"))?;
        return preview.exit("the search is incomplete");
    }
    let records: u64 = preview.erased.iter().map(|matches| matches.records).sum();
    if !yes && records > 0 {
        for (label, line) in preview.lines("matches") {
            print_message(&format!("{label:11} {}", escape_control(&line)));
        }
        let action = format!(
            "permanently erase {} from {}",
            counted(records, "record"),
            counted(preview.erased.len(), "stream")
        );
        if value == "-" { confirm_after_input(&action) } else { confirm(&action) }?;
    }

    let receipt = current_thread_runtime()?.block_on(erase_all(&connect()?, found, &needle))?;
    print_object(settings.format, &receipt, || receipt.lines("erased"))?;
    receipt.exit("the server may still hold the value")
}

fn needle_of(argument: &str) -> CommandResult<Needle> {
    let input = if argument == "-" { read_text(Path::new("-"), VALUE_BYTES_MAX)? } else { argument.into() };
    let text = String::from_utf8_lossy(&input).trim().to_owned();
    let word = Word::new(&text).filter(|_| text.len() <= VALUE_BYTES_MAX && !text.contains('\n'));
    let word = word
        .ok_or_else(|| CommandError::usage("the value must be one short line, with a letter or a digit"))?;
    Ok(Needle { text, word })
}

async fn search_all(client: &ApiClient, needle: &Needle) -> CommandResult<Vec<Searched>> {
    let StreamsReport { streams, is_partial, .. } = client.get(&[]).await?;
    if is_partial {
        return Err(CommandError::usage("nothing was erased: this token cannot search all streams")
            .hint("use a token with the scope administer and without stream patterns"));
    }
    let mut found = Vec::new();
    for name in streams.into_iter().map(|stream| stream.name) {
        let searched = async {
            let before = last_place(client, &name).await?;
            Ok((search(client, &name, needle).await?, before))
        };
        let searched = searched.await;
        found.push((name, searched));
    }
    Ok(found)
}

/// Goes on after a failure, so that one stream does not keep the value in the others.
async fn erase_all(client: &ApiClient, found: Vec<Searched>, needle: &Needle) -> CommandResult<Receipt> {
    let mut erased = Vec::new();
    let mut failures = Vec::new();
    for (name, searched) in found {
        let Ok((matches, before)) = searched else { continue };
        let records = &matches.records;
        let erasing = async {
            if !records.is_empty() {
                erase(client, &name, records, validate_ids(client, &name, records, before).await?).await?;
                erased.push(StreamMatches::new(&name, &matches, needle));
            }
            // Those bytes cannot be searched, and nobody needs them.
            if matches.hidden_upto > 0 {
                erase_batch(client, &name, &[], None, &[("scrub-upto", &matches.hidden_upto.to_string())])
                    .await?;
            }
            Ok(())
        };
        failures.extend(erasing.await.err().map(|failure| describe(&name, &failure, needle)));
    }

    let found = search_all(client, needle).await?;
    let mut receipt = Receipt::of_search(&found, needle);
    receipt.left.extend(failures);
    receipt.left.extend(std::mem::replace(&mut receipt.erased, erased).iter().map(StreamMatches::line));
    // An earlier run may have begun the erasure that is still pending.
    for (name, _) in &found {
        let progress: ErasingReport = client.get(&[name, "erasures"]).await?;
        let is_stuck = progress.failure.is_some() || progress.log_waits_for.is_some();
        let lines = progress
            .pending_lines()
            .into_iter()
            .chain(progress.failure)
            .map(|line| format!("{}: {line}", needle.word.redact(name)));
        if is_stuck { receipt.left.extend(lines) } else { receipt.waiting.extend(lines) }
    }
    Ok(receipt)
}

fn describe(stream: &str, failure: &CommandError, needle: &Needle) -> String {
    let hint = failure.hint.as_ref().map_or_default(|hint| format!("; {hint}"));
    needle.word.redact(&format!("{stream}: {}{hint}", failure.message))
}

impl StreamMatches {
    fn new(stream: &str, matches: &Matches, needle: &Needle) -> StreamMatches {
        let named = |(column, count): (&String, &u64)| (needle.word.redact(column), *count);
        StreamMatches {
            stream: needle.word.redact(stream),
            records: matches.records.len(),
            columns: matches.columns.iter().map(named).collect(),
        }
    }

    fn line(&self) -> String {
        let columns: Vec<String> =
            self.columns.iter().map(|(column, count)| format!("{column} {count}")).collect();
        format!("{}: {} ({})", self.stream, counted(self.records, "record"), columns.join(", "))
    }
}

impl Receipt {
    fn of_search(found: &[Searched], needle: &Needle) -> Receipt {
        let mut erased = Vec::new();
        let mut left = Vec::new();
        for (name, searched) in found {
            match searched {
                Ok((matches, _)) => {
                    erased.extend(
                        (!matches.records.is_empty()).then(|| StreamMatches::new(name, matches, needle)),
                    );
                    let shown = needle.word.redact(name);
                    if matches.is_in_column_name {
                        left.push(format!(
                            "{shown}: the value is the name of a column; pin the object that has this key as json, or else {COPY}"
                        ));
                    }
                    if needle.word.is_in(name) {
                        left.push(format!("{shown}: the value is the name of this stream; {COPY}"));
                    }
                }
                Err(failure) => left.push(describe(&format!("{name} was not searched"), failure, needle)),
            }
        }
        Receipt {
            searched_at: format_timestamp(Clock::system().wall()),
            streams_searched: found.len(),
            erased,
            waiting: Vec::new(),
            left,
            beyond_reach: BEYOND_REACH.into_iter().chain(NOT_SEARCHED).collect(),
        }
    }

    /// `label` says what has happened to the matches.
    fn lines(&self, label: &'static str) -> Vec<(&'static str, String)> {
        let mut lines = vec![(
            "searched",
            format!("{} at {}", counted(self.streams_searched, "stream"), self.searched_at),
        )];
        lines.extend(self.erased.iter().map(|matches| (label, matches.line())));
        lines.extend(self.erased.is_empty().then(|| (label, "no records".to_owned())));
        lines.extend(self.waiting.iter().map(|line| ("waiting", line.clone())));
        lines.extend(self.left.iter().map(|line| ("left", line.clone())));
        lines.extend(self.beyond_reach.iter().map(|place| ("not reached", (*place).to_owned())));
        lines
    }

    fn exit(&self, failure: &str) -> CommandResult<Exit> {
        if self.left.is_empty() {
            return Ok(Exit::Done);
        }
        Err(CommandError::new(Exit::Incomplete, failure)
            .hint("resolve what is listed as left, and run the command again"))
    }
}
