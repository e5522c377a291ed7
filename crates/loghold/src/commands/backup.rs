//! `loghold backup`: copies the streams of a daemon, which may run meanwhile.

use quantity::show_bytes;
use serde::Serialize;
use streams::{BackedUp, Identity, Site, back_up};

use crate::args::sealing::directory_url;
use crate::args::settings::Settings;
use crate::args::stream::BackupArguments;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::notes::Notes;
use crate::terminal::output::print_rows;

/// One stream of the copy. Its fields are stable.
#[derive(Debug, Serialize)]
struct Copied {
    stream: String,
    last_record: u64,
    bytes: u64,
    /// The damage that it has. The copy has what could be read.
    damage: Option<String>,
}

pub(crate) fn run(
    BackupArguments { dir, to, without_tables }: &BackupArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let never = || {
        Failure::new(Exit::NotFound, format!("no daemon has served {}", dir.display()))
            .hint("the directory of `loghold serve DIR` comes first, and then that of the copy; a standby has no streams to copy")
    };
    let claim = Identity::of(dir)?.and_then(|identity| identity.claim).ok_or_else(never)?;
    let own =
        || directory_url(&dir.join(Site::STORE).to_string_lossy()).map(String::from).map_err(Failure::usage);
    let url = claim.store.map_or_else(own, Ok)?;
    let store = (!without_tables).then(|| settings.store(&url)).transpose()?;
    let mut all = Vec::new();
    back_up(dir, to, store.as_ref(), &mut |BackedUp { name, last_record, bytes, damage, .. }| {
        all.push(Copied { stream: name, last_record, bytes, damage });
    })?;
    let cells = |one: &Copied| vec![one.stream.clone(), one.last_record.to_string(), show_bytes(one.bytes)];
    print_rows(settings.format, &["STREAM", "LAST RECORD", "SIZE"], &all, cells)?;
    let damaged: Vec<String> =
        all.iter().filter_map(|one| Some(format!("{} ({})", one.stream, one.damage.as_ref()?))).collect();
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
