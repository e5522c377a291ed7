//! `loghold debug bundle`: prints one document for a bug report. It contains no secrets: only the names of
//! variables, and URLs without credentials.

use std::thread::available_parallelism;

use host::Clock;
use serde::{Deserialize, Serialize};

use crate::args::OutputFormat;
use crate::commands::lease::LeaseReport;
use crate::commands::status::report::StatusReport;
use crate::context::Context;
use crate::exit::{Exit, Outcome};
use crate::operation::{Operation, Rows, Work};
use crate::output::print_object;
use crate::settings::Settings;
use crate::timestamp::show_time;

/// The variables that the program or its clients use begin with these.
const PREFIXES: [&str; 5] = ["LOGHOLD_", "AWS_", "GOOGLE_", "AZURE_", "SSL_"];

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Bundle {
    time: String,
    version: String,
    /// The kernel and the kind of machine.
    system: String,
    cores: usize,
    /// The command line of the process that has the data directory open.
    command: Vec<String>,
    variables: Vec<String>,
    status: StatusReport,
    leases: Vec<LeaseReport>,
}

pub(crate) fn bundle(settings: Settings) -> Outcome<Exit> {
    let bundle = Context::new(settings).access(Context::look)?.ask(&Gathering)?;
    print_object(OutputFormat::Json, &bundle, Vec::new)
}

/// Makes the bundle in the process that has the hold open.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Gathering;

impl Operation for Gathering {
    const NAME: &'static str = "bundle";
    type Row = ();
    type Report = Bundle;

    fn run(&self, Work { hold, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<Bundle> {
        let system = rustix::system::uname();
        let parts = [system.sysname(), system.release(), system.machine()];
        let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let mut variables: Vec<String> =
            variables.filter(|name| PREFIXES.iter().any(|prefix| name.starts_with(prefix))).collect();
        variables.sort();
        Ok(Bundle {
            time: show_time(Clock::system().wall()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            system: parts.map(|part| part.to_string_lossy().into_owned()).join(" "),
            cores: available_parallelism().map_or(0, usize::from),
            command: std::env::args_os().map(|word| without_secrets(&word.to_string_lossy())).collect(),
            variables,
            status: StatusReport::of(hold),
            leases: hold.leases().iter().map(LeaseReport::new).collect(),
        })
    }
}

/// Returns a word of a command line. URLs in it lose their credentials and queries.
pub(crate) fn without_secrets(word: &str) -> String {
    let mut parts = word.split("://");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let part = part.split('?').next().unwrap_or_default();
        let (authority, path) = part.split_at(part.find('/').unwrap_or(part.len()));
        let host = authority.rsplit('@').next().unwrap_or_default();
        format!("{text}://{host}{path}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_opens_an_address_is_left_out() {
        for (word, shown) in [
            ("--data-dir", "--data-dir"),
            ("data=s3://me:secret@bucket/a", "data=s3://bucket/a"),
            ("--mirror=https://a/=https://b/?sig=secret", "--mirror=https://a/=https://b/"),
            ("https://host/a?X-Amz-Signature=secret", "https://host/a"),
            ("--mirror=https://a/=https://me:secret@b/", "--mirror=https://a/=https://b/"),
            ("a?b", "a?b"),
        ] {
            let found = without_secrets(word);
            assert!(found == shown && !found.contains("secret"), "{found}");
        }
    }
}
