//! `loghold serve`: an S3 endpoint on this machine. It answers reads from its cache and from held chunks, and
//! asks the buckets for the rest.

mod access;
mod api;
mod away;
mod bucket_state;
mod catalog;
mod certificate;
mod engines;
mod held;
mod jobs;
mod layered_store;
mod neighbours;
mod operations;
mod readers;
mod token;
mod unsealed;
mod workers;

use std::ffi::OsString;
use std::io::{IsTerminal, stderr};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use data_manager::sources::Sources;
use data_manager::{AwayDir, Hold, away_dirs};
use fleet::Board;
use rustix::process::Signal;
use sd_notify::NotifyState;
use serde::Serialize;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use url::Url;

use crate::args::serve::ServeArguments;
use crate::commands::debug::without_secrets;
use crate::commands::sealing::log_of_environment;
use crate::commands::serve::access::{Credentials, Sockets, listen_to_shells};
use crate::commands::serve::api::{Api, Offer, OfferedLog};
use crate::commands::serve::engines::Engines;
use crate::commands::serve::jobs::{JobList, Jobs};
use crate::commands::serve::neighbours::Neighbours;
use crate::commands::serve::operations::{Daemon, Operations};
use crate::commands::serve::readers::{Part, Readers};
use crate::commands::serve::workers::WorkerSource;
use crate::config::{self, Config};
use crate::context::open_or_make;
use crate::exit::{Exit, Failure, Outcome};
use crate::health::parts;
use crate::notes::Notes;
use crate::output::{print_object, say_json};
use crate::runtime::server_runtime;
use crate::settings::Settings;
use crate::stop_signal::{Signals, StopSignal};

/// How long background tasks may take to end before the next round starts.
const LAST_TASKS_MAX: Duration = Duration::from_secs(2);

/// Printed once engines can connect. Its fields are an interface.
#[derive(Debug, Serialize)]
struct Serving {
    /// `None` if no bucket is served.
    s3: Option<String>,
    /// The address for operators.
    http: Option<String>,
    buckets: Vec<Served>,
}

#[derive(Debug, Serialize)]
struct Served {
    name: String,
    url: String,
}

/// Runs `loghold serve` until it is stopped.
///
/// The hold may read files of this machine, because its `apply` jobs may. `chunk get` still requires
/// `--allow-files`.
pub(crate) fn run(arguments: &ServeArguments, settings: &Settings) -> Outcome<Exit> {
    if arguments.json_log {
        say_json();
    }
    let notes = Notes::new(settings);
    let mut now = Chosen::new(arguments.clone(), settings.clone())?;
    let (mut sockets, mut before) = (None, None);
    loop {
        let away = away_dirs(&now.settings.hold_options()?);
        let round = Round { chosen: &now, settings: now.settings.without(&away), away };
        match round.run(&mut sockets) {
            Ok(End::Stopped(exit)) => return Ok(exit),
            Ok(End::DiskIsBack) => before = None,
            Ok(End::SettingsChanged(newer)) => before = Some(std::mem::replace(&mut now, *newer)),
            Err(failure) => {
                now = before.take().ok_or_else(|| failure.clone())?;
                notes.say(&format!("settings stay as they were: {}", failure.message));
            }
        }
    }
}

/// Everything that can change while the sockets stay open.
struct Chosen {
    arguments: ServeArguments,
    settings: Settings,
    credentials: Credentials,
    /// The contents of the settings file.
    config: Config,
}

impl Chosen {
    fn new(mut arguments: ServeArguments, settings: Settings) -> Outcome<Chosen> {
        // The bucket that a log is sealed into is served too.
        arguments.bucket.extend(unsealed::bucket_of(&arguments)?);
        let credentials = Credentials::read(&arguments)?;
        let config = read_config(&arguments)?;
        Ok(Chosen { arguments, settings, credentials, config })
    }

    /// Waits until the round has to end. On each hangup signal it reads the files of settings and credentials
    /// again.
    async fn until_stopped(&self, stop: &mut StopSignal, hangups: &mut Signals, notes: &Notes) -> End {
        loop {
            tokio::select! {
                exit = stop.received() => {
                    return End::Stopped(if exit == Exit::Terminated { Exit::Done } else { exit });
                }
                _ = hangups.received() => match self.renew() {
                    Ok(Some(newer)) => {
                        notes.say("the settings were read again, and apply in a moment");
                        return End::SettingsChanged(Box::new(newer));
                    }
                    Ok(None) => notes.say("keys, token and certificate were read again"),
                    Err(failure) => {
                        notes.say(&format!("settings, keys, token and certificate stay as they were: {}", failure.message));
                    }
                },
            }
        }
    }

    /// Reads the files again. Returns the new settings if the settings file has changed, because they need a
    /// new round. Keys, token and certificate are replaced in place.
    fn renew(&self) -> Outcome<Option<Chosen>> {
        if read_config(&self.arguments)? == self.config {
            self.credentials.renew(&self.arguments)?;
            return Ok(None);
        }
        let (arguments, settings) = config::read_again()?;
        let newer = Chosen::new(arguments, settings)?;
        // The sockets stay open, so the settings that they were opened for must not change.
        let door = |of: &ServeArguments| {
            let has = (of.keys.is_some(), of.http_token.is_some(), of.tls_cert.is_some());
            (of.s3, of.http, of.bucket.is_empty(), has)
        };
        if door(&newer.arguments) != door(&self.arguments) {
            return Err(Failure::usage(
                "other addresses, a first bucket, and keys, a token or a certificate where there was none need a restart",
            ));
        }
        Ok(Some(newer))
    }
}

fn read_config(arguments: &ServeArguments) -> Outcome<Config> {
    Ok(arguments.config.as_deref().map(Config::read).transpose()?.unwrap_or_default())
}

/// One period of serving. When a missing disk returns or the settings change, a new round starts, and only
/// the sockets are kept.
struct Round<'a> {
    chosen: &'a Chosen,
    /// The settings without the data directories whose disks are not mounted.
    settings: Settings,
    away: Vec<AwayDir>,
}

/// Why a round ends.
enum End {
    Stopped(Exit),
    DiskIsBack,
    SettingsChanged(Box<Chosen>),
}

impl Round<'_> {
    /// Serves until the program is stopped, a missing disk returns, or the settings file changes.
    fn run(&self, sockets: &mut Option<Sockets>) -> Outcome<End> {
        let (arguments, settings) = (&self.chosen.arguments, &self.settings);
        let runtime = server_runtime()?;
        let mut parts = Settings::hold_parts_with_files();
        let neighbours = Neighbours::of(arguments, settings)?;
        if let Some((fleet, neighbours)) = arguments.fleet.as_ref().zip(neighbours.as_ref()) {
            let _inside = runtime.enter();
            let source = Sources::new(settings.source_options())?.get(fleet)?;
            parts.sources.push((fleet.scheme().to_owned(), Arc::new(WorkerSource::new(neighbours, source))));
        }
        let hold = open_or_make(settings, settings.hold_options()?, parts)?;
        let end = self.serve(&hold, &runtime, neighbours, sockets);
        match &end {
            // Open requests to stores are abandoned.
            Ok(End::Stopped(_)) => runtime.shutdown_background(),
            // The next round needs what the remaining tasks hold, such as the log.
            Ok(_) => runtime.shutdown_timeout(LAST_TASKS_MAX),
            Err(_) => drop(runtime),
        }
        hold.close();
        end
    }

    fn serve(
        &self,
        hold: &Hold,
        runtime: &Runtime,
        neighbours: Option<Arc<Neighbours>>,
        sockets: &mut Option<Sockets>,
    ) -> Outcome<End> {
        let (Chosen { arguments, credentials, .. }, settings) = (self.chosen, &self.settings);
        let all_dirs = self.chosen.settings.hold_options()?;
        // Opened after the hold. If another process has the hold, that is the more useful error.
        let is_first = sockets.is_none();
        let opened = match sockets {
            Some(opened) => opened,
            None => sockets.insert(Sockets::open(arguments, credentials)?),
        };
        // The conditions of the previous round no longer count.
        parts::clear();
        away::tell(&self.away);
        certificate::watch(&credentials.certificate_ends);
        let notes = Notes::new(settings);
        let _inside = runtime.enter();
        let [for_engines, operators] = opened.listeners()?;
        let open = |listener| Engines::open(self, listener, hold, neighbours.as_ref());
        let engines = for_engines.as_ref().map(open).transpose()?;
        let log = self.offer_log()?;
        let shells = arguments.log.as_deref().and_then(|dir| listen_to_shells(dir, &notes));
        let daemon = Daemon::new(hold, settings, log.as_ref().map(|log| Arc::downgrade(log) as _))?;
        let commands = Operations::listen(settings)?;
        let fleet = arguments.fleet.as_ref().map(|url| settings.store(url.as_str())).transpose()?;
        let fleet = fleet.map(|store| Board::of(&store));
        if let Some((neighbours, board)) = neighbours.zip(fleet.clone()) {
            neighbours.follow(board);
        }
        let address = engines.as_ref().and_then(|engines| engines.address);
        let jobs = self.jobs(address)?;
        let _running = Jobs::start(&daemon, &jobs)?;
        // Signals are heard before the start is reported, because a caller that sees the report may send one
        // at once. A hangup that nobody listens for ends the program, as it should when a terminal closes.
        let reloads = if stderr().is_terminal() { &[][..] } else { &[Signal::HUP] };
        let (mut stop, mut hangups) = (StopSignal::listen()?, Signals::listen(reloads)?);
        if is_first {
            let http = operators.as_ref().and_then(|socket| socket.local_addr().ok());
            say(arguments, [address, http], settings)?;
        }
        // Without systemd there is nobody to notify.
        let _nobody_waits = sd_notify::notify(&[NotifyState::Ready]);
        let endpoint = engines.as_ref().map(|engines| engines.endpoint.clone());
        let offer = Offer {
            daemon: daemon.clone(),
            engines,
            cache_bytes_max: arguments.cache_size,
            log,
            jobs,
            fleet,
            token: credentials.token.clone(),
            away: self.away.clone(),
            server: credentials.server(),
        };
        Ok(runtime.block_on(async {
            // Dropping `running` ends everything that serves.
            let (running, ended) = watch::channel(());
            let engines = async {
                if let Some((listener, endpoint)) = for_engines.zip(endpoint) {
                    endpoint.serve(listener, end_of(ended.clone())).await;
                }
            };
            let programs = Api::serve(offer, operators, shells, ended.clone());
            let operations = Operations::serve(commands, daemon, ended.clone());
            let stopped = async {
                let end = tokio::select! {
                    end = self.chosen.until_stopped(&mut stop, &mut hangups, &notes) => end,
                    () = away::back(&self.away, &all_dirs) => End::DiskIsBack,
                };
                // If the program ends too, the sockets close first, so that new clients are refused at once
                // and can go elsewhere.
                if matches!(end, End::Stopped(_)) {
                    *sockets = None;
                }
                drop(running);
                end
            };
            tokio::join!(stopped, engines, programs, operations).0
        }))
    }

    /// Makes all parts that will read a log its consumers, also those that do not run while a disk is away. Only
    /// then the log is offered, which begins to trim it.
    fn offer_log(&self) -> Outcome<Option<Arc<OfferedLog>>> {
        let arguments = &self.chosen.arguments;
        let log = arguments.log.clone().or_else(log_of_environment);
        let served = log.zip(arguments.plan.clone().map(Part::Plan));
        let jobs = JobList::new(self.chosen.config.jobs.clone(), &self.settings)?;
        let readers = Readers::new(served.into_iter().chain(jobs.readers()));
        // A part that fails here reports that itself, and holds back the trims of the offered log.
        let _tried_again = readers.register(|_| true);
        arguments.log.as_deref().map(|dir| OfferedLog::offer(dir, &arguments.keep, readers)).transpose()
    }

    /// Returns the commands that run inside `serve`.
    fn jobs(&self, address: Option<SocketAddr>) -> Outcome<JobList> {
        let arguments = &self.chosen.arguments;
        let mut jobs = self.chosen.config.jobs.clone();
        jobs.extend(arguments.fleet.as_ref().map(|fleet| fleet_job(fleet, address, arguments)));
        // Chunks on a missing disk must not be fetched again, so only sealers run.
        jobs.retain(|words| self.away.is_empty() || words.first().is_some_and(|command| command == "seal"));
        JobList::new(jobs, &self.settings)
    }
}

/// Waits until the sender is dropped.
async fn end_of(mut running: watch::Receiver<()>) {
    while running.changed().await.is_ok() {}
}

/// Returns the command that joins the fleet. It reads the worker's name, its rack and any other address from
/// the environment.
fn fleet_job(fleet: &Url, address: Option<SocketAddr>, arguments: &ServeArguments) -> Vec<OsString> {
    let mut words: Vec<OsString> = ["fleet", "join", "--fleet", fleet.as_str()].map(OsString::from).into();
    // Other workers cannot connect to an unspecified address, such as 0.0.0.0.
    if let Some(address) = address.filter(|address| !address.ip().is_unspecified())
        && std::env::var_os("LOGHOLD_ADDRESS").is_none()
    {
        words.extend(["--address".into(), format!("{}://{address}", scheme(arguments)).into()]);
    }
    words
}

fn scheme(arguments: &ServeArguments) -> &'static str {
    if arguments.tls_cert.is_some() { "https" } else { "http" }
}

fn say(arguments: &ServeArguments, addresses: [Option<SocketAddr>; 2], settings: &Settings) -> Outcome<()> {
    let notes = Notes::new(settings);
    let scheme = scheme(arguments);
    let served = arguments
        .bucket
        .iter()
        .map(|bucket| Served { name: bucket.name.clone(), url: without_secrets(bucket.url.as_str()) });
    let [s3, http] = addresses.map(|address| Some(format!("{scheme}://{}", address?)));
    let serving = Serving { s3, http, buckets: served.collect() };
    print_object(settings.format, &serving, || {
        let buckets = serving.buckets.iter().map(|bucket| format!("s3://{}  {}", bucket.name, bucket.url));
        let address = serving.s3.clone().map(|address| ("address", address));
        let http = serving.http.clone().map(|address| ("operators", address));
        address.into_iter().chain(http).chain(buckets.map(|line| ("bucket", line))).collect()
    })?;
    notes.say(match serving.s3 {
        Some(_) => "engines can read now; ^C stops (`loghold serve --help` has their settings)",
        None => "other commands can use this data directory; no bucket is served, as none is named; ^C stops",
    });
    Ok(())
}
