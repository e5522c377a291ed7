//! Finds the hold of a daemon with streams, for the commands that show its state.

use crate::args::GlobalArguments;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::report::Listing;
use crate::runtime::runtime;
use crate::settings::Settings;

/// Returns settings that name a data directory. If they name none, it is that of the daemon that the commands about
/// streams would ask, provided that there is one on this machine.
pub(crate) fn with_data_dirs(settings: Settings) -> Settings {
    let of_daemon = || {
        let client = Client::new(&ServerArguments::of_environment()?, &settings).ok()?;
        let Listing { data_dirs, .. } = runtime().ok()?.block_on(client.get(&[])).ok()?;
        let given = GlobalArguments { data_dir: data_dirs, ..settings.given.clone() };
        given.data_dir.iter().all(|dir| dir.is_dir()).then(|| Settings::resolve(&given, |_| None))
    };
    settings.data_dirs().is_empty().then(of_daemon).flatten().unwrap_or(settings)
}
