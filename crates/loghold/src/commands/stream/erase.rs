//! `loghold stream erase`: erases some records, and waits until their rows have left the table.

use std::path::Path;
use std::time::Duration;

use quantity::{counted, show_duration};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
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
    let records = condition
        .map_or_else(records, |condition| runtime()?.block_on(records_where(&client, name, condition)))?;
    // An older daemon cannot say this. Any other failure shows again in the erasure itself.
    if let Some(effect) = runtime()?.block_on(effect_on_log(&Client::new(server, settings)?, name, &records))
    {
        client.notes.say(&effect);
    }
    if !is_confirmed {
        let StreamRow { table, .. } = runtime()?.block_on(Client::new(server, settings)?.get(&[name]))?;
        let action = format!("erase {} of the table {table} for good", counted(records.len(), "record"));
        if condition.is_some() { confirm(&action) } else { confirm_after_input(&action) }?;
    }
    erase(name, &records, server, settings)
}

async fn effect_on_log(client: &Client, name: &str, records: &[u64]) -> Option<String> {
    let body = serde_json::to_vec(records).ok()?;
    let request = || {
        client
            .request(Method::POST, &[name, "erasures"], &[("dry-run", "true")])
            .header(CONTENT_TYPE, "application/json")
            .body(body.clone())
    };
    let Erasing { is_log_kept, others_leaving_log, .. } = client.ask(request).await.ok()?;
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
    // A parenthesis too many would close one of ours, but nothing ends this form by mistake.
    let sql = format!(
        "SELECT _record FROM \"{name}\" WHERE CASE WHEN\n{condition}\nTHEN true END LIMIT {}",
        ERASED_MAX + 1
    );
    let (_, rows) = cells(client, &sql).await.map_err(|failure| {
        // The place would count the text around the condition too.
        let cause = failure.message.rsplit_once(" (line ").map_or(&*failure.message, |(cause, _)| cause);
        Failure { message: format!("nothing was erased: {cause}"), ..failure }
    })?;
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

fn erase(name: &str, records: &[u64], server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let (client, body) = (Client::new(server, settings)?, serde_json::to_vec(records).unwrap_or_default());
    let request = || {
        client
            .request(Method::POST, &[name, "erasures"], &[])
            .header(CONTENT_TYPE, "application/json")
            .body(body.clone())
    };
    let report = runtime()?.block_on(async {
        let mut report: Whole<Erasing> = client.ask(request).await?;
        let mut meter = Meter::new(&client.notes, "erasing");
        // The log usually follows at once, and is worth the wait.
        while report.known.failure.is_none() && (report.known.in_table > 0 || report.known.is_leaving_log()) {
            meter.show(0, None, String::new);
            tokio::time::sleep(PAUSE).await;
            report = client.get(&[name, "erasures"]).await?;
        }
        Ok::<_, Failure>(report)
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
