//! `loghold backup`: backs up the streams in a server's directory. The server may keep running.

use cli::args::sealing::directory_url;
use cli::args::settings::Settings;
use cli::args::stream::BackupArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::print_rows;
use quantity::{shell_word, show_bytes};
use serde::Serialize;
use streams::{BackupReport, Identity, NodeConfig, back_up};

/// The result for one stream. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct StreamBackupReport {
    stream: String,
    last_record: u64,
    bytes: u64,
    /// Corruption found in the stream. The backup contains everything that was readable.
    damage: Option<String>,
}

pub(crate) fn run(
    BackupArguments { dir, to, without_tables }: &BackupArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let never_served = || {
        CommandError::new(Exit::NotFound, format!("no server has used the directory {}", dir.display())).hint(
            "give the directory of `loghold serve DIR` first, then the backup directory; a standby has no \
             streams to back up",
        )
    };
    let claim = Identity::read(dir)?.and_then(|identity| identity.claim).ok_or_else(never_served)?;
    let url = match claim.store {
        Some(url) => url,
        None => String::from(
            directory_url(&dir.join(NodeConfig::STORE).to_string_lossy()).map_err(CommandError::usage)?,
        ),
    };
    let store = if *without_tables { None } else { Some(settings.open_store(&url)?) };

    let mut reports = Vec::new();
    back_up(dir, to, store.as_ref(), &mut |BackupReport { name, last_record, bytes, damage, .. }| {
        reports.push(StreamBackupReport { stream: name, last_record, bytes, damage });
    })?;

    let cells = |report: &StreamBackupReport| {
        vec![report.stream.clone(), report.last_record.to_string(), show_bytes(report.bytes)]
    };
    print_rows(settings.format, &["STREAM", "LAST RECORD", "SIZE"], &reports, cells)?;

    let damaged: Vec<String> = reports
        .iter()
        .filter_map(|report| Some(format!("{} ({})", report.stream, report.damage.as_ref()?)))
        .collect();
    if !damaged.is_empty() {
        return Err(CommandError::new(
            Exit::Corrupt,
            format!("the backup can be served, but these streams are corrupt or were skipped: {}", damaged.join("; ")),
        )
        .hint("remove the cause, and create another backup; `loghold status` and `loghold store check` say how to repair a corrupt stream"));
    }

    let take_over = if *without_tables { " --take-over" } else { "" };
    Notes::new(settings)
        .note(&format!("to restore the backup, serve a copy of it: `cp -a {} NEW_DIR`, then `loghold serve NEW_DIR{take_over}`", shell_word(to)));
    Ok(Exit::Done)
}
