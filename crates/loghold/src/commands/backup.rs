//! `loghold backup`: backs up the streams in a server's directory. The server may keep running.

use quantity::show_bytes;
use serde::Serialize;
use streams::{BackedUp, Identity, Site, back_up};

use crate::args::sealing::directory_url;
use crate::args::settings::Settings;
use crate::args::stream::BackupArguments;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::notes::Notes;
use crate::terminal::output::print_rows;

/// The result for one stream. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct Copied {
    stream: String,
    last_record: u64,
    bytes: u64,
    /// Corruption found in the stream. The backup contains everything that was readable.
    damage: Option<String>,
}

pub(crate) fn run(
    BackupArguments { dir, to, without_tables }: &BackupArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let never_served = || {
        Failure::new(Exit::NotFound, format!("no daemon has served {}", dir.display()))
            .hint("the directory of `loghold serve DIR` comes first, and then that of the copy; a standby has no streams to copy")
    };
    let claim = Identity::of(dir)?.and_then(|identity| identity.claim).ok_or_else(never_served)?;
    let url = match claim.store {
        Some(url) => url,
        None => {
            String::from(directory_url(&dir.join(Site::STORE).to_string_lossy()).map_err(Failure::usage)?)
        }
    };
    let store = if *without_tables { None } else { Some(settings.store(&url)?) };
    let mut reports = Vec::new();
    back_up(dir, to, store.as_ref(), &mut |BackedUp { name, last_record, bytes, damage, .. }| {
        reports.push(Copied { stream: name, last_record, bytes, damage });
    })?;
    let cells = |report: &Copied| {
        vec![report.stream.clone(), report.last_record.to_string(), show_bytes(report.bytes)]
    };
    print_rows(settings.format, &["STREAM", "LAST RECORD", "SIZE"], &reports, cells)?;
    let damaged: Vec<String> = reports
        .iter()
        .filter_map(|report| Some(format!("{} ({})", report.stream, report.damage.as_ref()?)))
        .collect();
    if !damaged.is_empty() {
        return Err(Failure::new(
            Exit::Corrupt,
            format!("the copy can be served, but these streams are damaged: {}", damaged.join("; ")),
        )
        .hint("`loghold status` says what mends them; make another backup then"));
    }
    let take_over = if *without_tables { " --take-over" } else { "" };
    Notes::new(settings).say(&format!("`loghold serve {}{take_over}` opens the copy", to.display()));
    Ok(Exit::Done)
}
