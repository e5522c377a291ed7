//! `loghold stream erase`: erases some records, and waits until their rows have left the table.

use std::time::Duration;

use quantity::{counted, show_duration};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use rtrans::Place;
use serde::de::DeserializeOwned;
use streams::ERASED_MAX;

use crate::args::settings::Settings;
use crate::args::stream::EraseArguments;
use crate::commands::log::meter::Meter;
use crate::commands::stream::client::{Client, PAUSE};
use crate::commands::stream::erase_selection::{self, Preview};
use crate::commands::stream::report::{Erasing, Whole};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::confirm::{confirm, confirm_after_input};
use crate::terminal::output::{print_message, print_object};

pub(super) fn run(arguments: &EraseArguments, settings: &Settings) -> Outcome<Exit> {
    let EraseArguments { stream, condition, yes, dry_run, server } = arguments;
    let name = stream.name.as_str();
    // A person may take minutes between two steps, so each has new connections.
    let connect = || Client::new(server, settings);
    // The first place vouches for the numbers while they are chosen, and the second one from then on.
    let before =
        runtime()?.block_on(try_out(&connect()?, name, &[], None))?.and_then(|answer| answer.place());
    let records = match condition {
        Some(condition) => {
            runtime()?.block_on(erase_selection::by_condition(&connect()?, name, condition))?
        }
        None => erase_selection::from_stdin()?,
    };
    let as_of = runtime()?.block_on(check(&connect()?, name, &records, before))?;
    // With --yes no row is printed, because the output of a script may be logged.
    if *dry_run || !yes {
        let preview = runtime()?.block_on(Preview::of(
            &connect()?,
            name,
            &records,
            condition.as_deref().unwrap_or_default(),
        ))?;
        if *dry_run {
            return print_object(settings.format, &preview, || preview.lines());
        }
        for (label, text) in preview.lines() {
            print_message(&format!("{label:9} {text}"));
        }
        let action =
            format!("erase {} of the table {} for good", counted(records.len(), "record"), preview.table);
        if condition.is_some() { confirm(&action) } else { confirm_after_input(&action) }?;
    }
    runtime()?.block_on(erase(&connect()?, name, &records, as_of, settings))
}

/// Validates the ids, and warns of their effects on the log. Returns the place that vouches for them.
async fn check(
    client: &Client,
    name: &str,
    records: &[u64],
    before: Option<Place>,
) -> Outcome<Option<Place>> {
    let mut as_of = before;
    let mut others_leaving = 0;
    let mut keys_reverted = 0;
    for (number, batch) in records.chunks(ERASED_MAX).enumerate() {
        let Some(answer) = try_out(client, name, batch, before).await? else { break };
        as_of = answer.place().or(before);
        others_leaving = answer.others_leaving_log.unwrap_or(0).saturating_sub((number * ERASED_MAX) as u64);
        keys_reverted += answer.keys_reverted;
    }
    // A record that came after the first place may have been lost again without a trace there.
    if let Some((before, after)) = before.zip(as_of)
        && before.timeline() != after.timeline()
        && records.iter().any(|record| *record > before.id.get())
    {
        let what =
            format!("the newest records of {name} may have got other numbers meanwhile: choose them again");
        return Err(Failure::new(Exit::Error, what));
    }
    if let Some(last) = as_of.map(|place| place.id.get())
        && let Some(wrong) = records.iter().find(|record| !(1..=last).contains(record))
    {
        return Err(Failure::usage(format!(
            "the stream {name} has no record {wrong}: its last one is {last}"
        )));
    }
    if keys_reverted > 0 {
        print_message(&format!(
            "warning: {name} is a compacted topic, and for {} an older value becomes the latest. \
             Erase all records of a key, or produce a tombstone for it",
            counted(keys_reverted, "key")
        ));
    }
    if others_leaving > 0 {
        let others = counted(others_leaving, "other record");
        client.notes.say(&format!("the log loses whole files, so new consumers will also miss {others}. The table keeps all other rows"));
    }
    Ok(as_of)
}

/// Sends the numbers of some records to the route of erasures.
async fn post<T: DeserializeOwned>(
    client: &Client,
    name: &str,
    (records, as_of): (&[u64], Option<Place>),
    switches: &[(&str, &str)],
) -> Outcome<T> {
    let (body, as_of) =
        (serde_json::to_vec(records).unwrap_or_default(), as_of.map(|place| place.to_string()));
    let query: Vec<_> =
        as_of.iter().map(|place| ("as-of", place.as_str())).chain(switches.iter().copied()).collect();
    let request = || client.request(Method::POST, &[name, "erasures"], &query);
    client.ask(|| request().header(CONTENT_TYPE, "application/json").body(body.clone())).await
}

async fn try_out(
    client: &Client,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
) -> Outcome<Option<Erasing>> {
    match post(client, name, (records, as_of), &[("dry-run", "true")]).await {
        // An older daemon knows no dry run. Any other such refusal shows again in the erasure itself.
        Err(failure) if failure.exit == Exit::Usage => Ok(None),
        answer => answer.map(Some),
    }
}

/// Erases one batch after the other, and stops at the first that does not leave the table.
async fn erase(
    client: &Client,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
    settings: &Settings,
) -> Outcome<Exit> {
    let mut batches = records.chunks(ERASED_MAX);
    let mut report = erase_batch(client, name, batches.next().unwrap_or_default(), as_of).await?;
    for batch in batches {
        if let Some(why) = &report.known.failure {
            let message = format!("only a part of the rows was erased: {why}");
            return Err(
                Failure::new(Exit::Incomplete, message).hint("remove the cause, and run the command again")
            );
        }
        report = erase_batch(client, name, batch, as_of).await?;
    }
    print_report(name, records, &report, settings)
}

async fn erase_batch(
    client: &Client,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
) -> Outcome<Whole<Erasing>> {
    let mut meter = Meter::new(&client.notes, "erasing");
    loop {
        let mut report: Whole<Erasing> = post(client, name, (records, as_of), &[]).await?;
        let opened_ms = report.known.opened_ms;
        // The log usually follows at once, and is worth the wait.
        while report.known.failure.is_none() && (report.known.in_table > 0 || report.known.is_leaving_log()) {
            meter.show(0, None, String::new);
            tokio::time::sleep(PAUSE).await;
            report = client.get(&[name, "erasures"]).await?;
        }
        // Another daemon has nothing to do either if it has never heard of this erasure.
        if report.known.opened_ms == opened_ms || report.known.in_table > 0 {
            return Ok(report);
        }
    }
}

fn print_report(name: &str, records: &[u64], report: &Whole<Erasing>, settings: &Settings) -> Outcome<Exit> {
    let known = &report.known;
    let exit = print_object(settings.format, report, || {
        let erased = (known.in_table == 0)
            .then(|| ("erased", format!("{} from the table", counted(records.len(), "record"))));
        let beyond = known.beyond_reach.iter().map(|what| ("not reached", what.clone()));
        erased
            .into_iter()
            .chain(known.sentences().into_iter().map(|what| ("waiting", what)))
            .chain(beyond)
            .collect()
    })?;
    known.failure.as_ref().map_or(Ok(exit), |why| {
        Err(Failure::new(Exit::Incomplete, format!("the erasure is not finished: {why}")).hint(format!(
            "the daemon has noted it, and tries again; `loghold stream show {name}` has the progress"
        )))
    })
}

impl Erasing {
    fn place(&self) -> Option<Place> {
        self.as_of.as_ref()?.parse().ok()
    }

    fn is_leaving_log(&self) -> bool {
        self.in_log > 0 && self.log_waits_for.is_none()
    }

    /// Returns a sentence for each place that still has values of erased records.
    pub(super) fn sentences(&self) -> Vec<String> {
        let of =
            |count: u64, what: String| (count > 0).then(|| format!("{} {what}", counted(count, "record")));
        let left = show_duration(Duration::from_secs(self.files_stay_ms.unwrap_or(0).div_ceil(1000)));
        let stay = match self.files_stay_ms {
            Some(0) => "which are due to be removed".to_owned(),
            _ => format!("for {left} of the grace"),
        };
        let until = self.log_waits_for.as_ref().map(|names| {
            if self.is_log_kept {
                ", which has the cleanup-policy compact".to_owned()
            } else {
                format!(", until these consumers have passed them: {names}")
            }
        });
        let places = [
            of(self.in_table, "in the table".to_owned()),
            of(self.in_files, format!("in replaced files and their copies, {stay}")),
            of(self.in_log, format!("unreadable in the log{}", until.unwrap_or_default())),
        ];
        places.into_iter().flatten().collect()
    }
}
