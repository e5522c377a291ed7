//! `loghold stream erase`: erases some records, and waits until their rows have left the table.

use std::path::Path;
use std::time::Duration;

use quantity::{counted, show_duration};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use rtrans::Place;
use serde::de::DeserializeOwned;
use streams::ERASED_MAX;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::log::meter::Meter;
use crate::commands::stream::client::{Client, PAUSE};
use crate::commands::stream::query::cells;
use crate::commands::stream::record_numbers;
use crate::commands::stream::report::{Erasing, Whole};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::read_text;
use crate::process::runtime::runtime;
use crate::reports::table::StreamRow;
use crate::terminal::confirm::{confirm, confirm_after_input};
use crate::terminal::output::print_object;

/// Room for the most records, with some other columns.
const INPUT_BYTES_MAX: usize = 256 << 20;

pub(super) fn run(
    name: &str,
    condition: Option<&str>,
    is_confirmed: bool,
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let ask = |records: &[u64], as_of| {
        runtime()?.block_on(dry_run(&Client::new(server, settings)?, name, records, as_of))
    };
    // The first place vouches for the numbers while they are chosen, and the second one from then on.
    let before = ask(&[], None)?.and_then(|answer| answer.place());
    let records = condition
        .map_or_else(records, |condition| runtime()?.block_on(records_where(&client, name, condition)))?;
    let answer = ask(&records, before)?;
    let as_of = answer.as_ref().and_then(Erasing::place).or(before);
    // A record that came after the first place may have been lost again without a trace there.
    if let Some((before, after)) = before.zip(as_of)
        && before.timeline() != after.timeline()
        && records.iter().any(|record| *record > before.id.get())
    {
        let what =
            format!("the newest records of {name} may have got other numbers meanwhile: choose them again");
        return Err(Failure::new(Exit::Error, what));
    }
    if let Some(effect) = answer.and_then(|answer| effect_on_log(name, &answer)) {
        client.notes.say(&effect);
    }
    if !is_confirmed {
        let StreamRow { table, .. } = runtime()?.block_on(Client::new(server, settings)?.get(&[name]))?;
        let action = format!("erase {} of the table {table} for good", counted(records.len(), "record"));
        if condition.is_some() { confirm(&action) } else { confirm_after_input(&action) }?;
    }
    erase(name, (&records, as_of), server, settings)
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

async fn dry_run(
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

fn effect_on_log(name: &str, answer: &Erasing) -> Option<String> {
    let Erasing { is_log_kept, others_leaving_log, .. } = *answer;
    if is_log_kept {
        return Some(format!(
            "the log of {name} has the cleanup-policy compact, so it keeps these records, and consumers still get them"
        ));
    }
    let others = counted(others_leaving_log.filter(|count| *count > 0)?, "other record");
    Some(format!(
        "the log loses whole files, so new consumers will also miss {others}. The table keeps all other rows"
    ))
}

async fn records_where(client: &Client, name: &str, condition: &str) -> Outcome<Vec<u64>> {
    // SQL also finds a table by a name that is only like its stream's.
    let _exists: StreamRow = client.get(&[name]).await?;
    let refuse = |why: &str| {
        Failure::usage(format!("nothing was erased: {why}"))
            .hint("compare a column, as in --where \"id = 7\"")
    };
    if condition.trim().is_empty() {
        return Err(refuse("the condition is empty"));
    }
    let ask = async |sql: String| {
        cells(client, &sql).await.map(|(_, rows)| rows).map_err(|failure| {
            // The place would count the text around the condition too.
            let cause = failure.message.rsplit_once(" (line ").map_or(&*failure.message, |(cause, _)| cause);
            let cause = cause
                .replace("the query cannot go on with WHEN", "the condition is not one whole expression");
            Failure { message: format!("nothing was erased: {cause}"), ..failure }
        })
    };
    // SQL takes each number but 0 for true, so a comparison that was forgotten would erase nearly everything.
    let kinds = ask(format!("SELECT arrow_typeof(\n{condition}\n) FROM \"{name}\" LIMIT 1")).await?;
    if kinds.iter().flatten().flatten().any(|kind| kind != "Boolean") {
        return Err(refuse("the condition gives a value, and not true or false"));
    }
    // A parenthesis too many would close one of ours, but nothing ends this form by mistake.
    let rows = ask(format!(
        "SELECT _record FROM \"{name}\" WHERE CASE WHEN\n{condition}\nTHEN true END LIMIT {}",
        ERASED_MAX + 1
    ))
    .await?;
    let records: Vec<u64> = rows.iter().filter_map(|row| row.first()?.as_ref()?.parse().ok()).collect();
    match records.len() {
        0 => Err(Failure::new(Exit::NotFound, "no row fits the condition, so nothing was erased")),
        1..=ERASED_MAX => Ok(records),
        _ => Err(Failure::usage(format!(
            "over {ERASED_MAX} rows fit the condition, and one erasure takes no more"
        ))
        .hint("nothing was erased. Erase them in parts, such as with `AND _record < NUMBER`")),
    }
}

fn records() -> Outcome<Vec<u64>> {
    let text = read_text(Path::new("-"), INPUT_BYTES_MAX)?;
    let hint = "nothing was erased. Give --where CONDITION, or pipe `loghold query -o raw 'SELECT _record FROM … WHERE …'` into this command";
    let records = record_numbers::parse(&String::from_utf8_lossy(&text))
        .map_err(|why| Failure::usage(why).hint(hint))?;
    match records.len() {
        // The query before may have failed.
        0 => Err(Failure::new(Exit::NotFound, "stdin names no record, so nothing was erased")),
        1..=ERASED_MAX => Ok(records),
        all => Err(Failure::usage(format!(
            "stdin names {all} records, and one erasure takes {ERASED_MAX} at most"
        ))
        .hint(format!("nothing was erased. Repeat the query with LIMIT {ERASED_MAX}"))),
    }
}

fn erase(
    name: &str,
    (records, as_of): (&[u64], Option<Place>),
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let report = runtime()?.block_on(async {
        let mut meter = Meter::new(&client.notes, "erasing");
        loop {
            let mut report: Whole<Erasing> = post(&client, name, (records, as_of), &[]).await?;
            let opened_ms = report.known.opened_ms;
            // The log usually follows at once, and is worth the wait.
            while report.known.failure.is_none()
                && (report.known.in_table > 0 || report.known.is_leaving_log())
            {
                meter.show(0, None, String::new);
                tokio::time::sleep(PAUSE).await;
                report = client.get(&[name, "erasures"]).await?;
            }
            // Another daemon has nothing to do either if it has never heard of this erasure.
            if report.known.opened_ms == opened_ms || report.known.in_table > 0 {
                return Ok::<_, Failure>(report);
            }
        }
    })?;
    let known = &report.known;
    let exit = print_object(settings.format, &report, || {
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
                format!(", until these consumers have read them: {names}")
            }
        });
        let places = [
            of(self.in_table, "in the table".to_owned()),
            of(self.in_files, format!("in replaced files and their copies, {stay}")),
            of(self.in_log, format!("in the log{}", until.unwrap_or_default())),
        ];
        places.into_iter().flatten().collect()
    }
}
