//! Opens a stream for each single log, as configured by `--log`, `--plan`, `--keep`, `[[seal]]` and `[[apply]]`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use quantity::show_duration;
use sealer::{Error, Plan, Store, Upkeep};
use streams::{
    Event, Home, Output, OutputSettings, PlanSource, Sealing, Stream, StreamSettings, Streams, path_in,
};
use url::Url;

use crate::args::settings::Settings;
use crate::config::{Job, Sealer};
use crate::plans::file::{read_plan, read_plan_with_upkeep};
use crate::plans::messages::upkeep_failed;
use crate::plans::messages::{OVERTAKEN, UNPLACED, say_misfits, say_of_plan, say_untaken, tell_sealed};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::start_thread;
use crate::process::secrets::without_secrets;
use crate::server::chosen::Chosen;
use crate::terminal::notes::Notes;
use crate::terminal::output;

/// The timeout for validating changed plans against their stores during a reload.
const CHECK_MAX: Duration = Duration::from_secs(20);

/// The streams of the configured single logs.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// The stream names, which are the canonical paths of the log directories.
    names: Vec<String>,
    /// The stream of `--log`.
    pub(super) offered: Option<Stream>,
    /// The dataset of `--plan`.
    pub(super) served: Option<Arc<Output>>,
    /// The `[[seal]]` tables, each with its dataset.
    pub(super) sealers: Vec<(Job<Sealer>, Arc<Output>)>,
}

/// The configured single logs, by stream name.
#[derive(Debug, Default)]
struct Wanted(BTreeMap<String, LogConfig>);

#[derive(Debug)]
struct LogConfig {
    dir: PathBuf,
    settings: StreamSettings,
}

/// A plan that is read from a file. Also prints the events of the plan's sealer.
struct PlanFile {
    path: PathBuf,
    chosen: Arc<Chosen>,
    /// The settings of the plan's `[[seal]]` table, or the server's settings if it has none.
    settings: Settings,
    notes: Notes,
    out: Mutex<output::Stream>,
}

impl Logs {
    /// Fails if the store of `--plan` cannot be opened. A directory store is created, so that it can be served. Warns
    /// about plans that are probably misconfigured.
    pub(super) fn check(config: &Chosen) -> Outcome<()> {
        let sealed = config.config.sealers.iter().map(|job| &job.arguments);
        for (plan, log) in sealed.filter_map(|sealer| Some((read_plan(&sealer.plan).ok()?, &sealer.log))) {
            if let Some((served, _)) =
                config.served.as_ref().filter(|(_, served_log)| name_of(served_log) == name_of(log))
                && served.consumer == plan.consumer
                && served.store != plan.store
            {
                Notes::new(&config.settings).say(&format!(
                    "the plans of {} and {} share the consumer {}, so a trim may take records that one of them needs: set `consumer` in one",
                    served.dataset, plan.dataset, plan.consumer
                ));
            }
            if !is_served(&plan, config) {
                Notes::new(&config.settings).say(&format!(
                    "the tables of {} are not served: for that, name {} as a bucket",
                    plan.dataset,
                    without_secrets(&plan.store)
                ));
            }
        }
        let Some((plan, _)) = &config.served else { return Ok(()) };
        if plan.dataset == "main" {
            Notes::new(&config.settings)
                .say("DuckDB finds no namespace that is called main: give the dataset another name");
        }
        store_of(plan, config, &config.settings)?;
        Ok(())
    }

    /// Fails if a changed plan is incompatible with its store, or if the store times out.
    pub(super) fn expect_fit(config: &Arc<Chosen>, streams: &Streams) -> Outcome<()> {
        let (sender, checked) = sync_channel(1);
        let configured = Wanted::by(config);
        let streams = streams.clone();
        start_thread("plans", move || drop(sender.send(configured.expect_fit(&streams))))?;
        checked.recv_timeout(CHECK_MAX).unwrap_or_else(|_| {
            Err(Failure::new(
                Exit::Error,
                "a changed plan cannot be checked, because its store does not answer",
            ))
        })
    }

    /// Opens or reconfigures the configured logs, and closes the logs in `previous` that are no longer configured.
    pub(super) fn open(config: &Arc<Chosen>, streams: &Streams, previous: &Logs) -> Logs {
        let arguments = &config.arguments;
        let configured = Wanted::by(config);
        let served = config.served.as_ref().map(|(_, log)| log).zip(arguments.plan.as_ref());
        for name in &previous.names {
            if !configured.0.contains_key(name) {
                streams.close_log(name);
            }
        }
        let names = configured.0.keys().cloned().collect();
        for (name, LogConfig { dir, settings }) in configured.0 {
            streams.open_log(&name, Home::Dir(dir), settings);
        }
        let output = |log: &Path, plan: &Path| {
            streams
                .log(&name_of(log))?
                .outputs()
                .into_iter()
                .find(|output| output.settings().name == name_of(plan))
        };
        let sealer =
            |job: &Job<Sealer>| Some((job.clone(), output(&job.arguments.log, &job.arguments.plan)?));
        Logs {
            names,
            offered: arguments.log.as_deref().and_then(|log| streams.log(&name_of(log))),
            served: served.and_then(|(log, plan)| output(log, plan)),
            sealers: config.config.sealers.iter().filter_map(sealer).collect(),
        }
    }
}

impl Wanted {
    fn by(config: &Arc<Chosen>) -> Wanted {
        let arguments = &config.arguments;
        let mut configured = Wanted::default();
        if let Some(log) = &arguments.log {
            configured.of(log).keep.clone_from(&arguments.keep);
        }
        if let Some(((_, log), plan)) = config.served.as_ref().zip(arguments.plan.as_ref()) {
            configured
                .add(log, PlanFile::settings(plan, config, config.settings.clone(), Sealing::Elsewhere));
        }
        for Job { arguments: Sealer { log, plan, force }, global, .. } in &config.config.sealers {
            let mut global = global.clone();
            global.ca_file.extend(config.settings.given.ca_file.iter().cloned());
            let settings = Settings::resolve(&global, |_| None);
            let sealing = if *force { Sealing::Forced } else { Sealing::Here };
            configured.add(log, PlanFile::settings(plan, config, settings, sealing));
        }
        for follower in config.config.followers.iter().map(|job| &job.arguments) {
            if let Some(log) = &follower.log {
                configured.of(log).followers.push(follower.consumer.clone());
            }
        }
        configured
    }

    fn expect_fit(&self, streams: &Streams) -> Outcome<()> {
        for (name, LogConfig { settings, .. }) in &self.0 {
            for output in streams.log(name).iter().flat_map(Stream::outputs) {
                let newer = settings.outputs.iter().find(|newer| newer.name == output.settings().name);
                if let Some(newer) = newer {
                    output.expect_fit(&*newer.source)?;
                }
            }
        }
        Ok(())
    }

    fn of(&mut self, log: &Path) -> &mut StreamSettings {
        let entry = self.0.entry(name_of(log));
        &mut entry
            .or_insert_with(|| LogConfig { dir: log.to_owned(), settings: StreamSettings::default() })
            .settings
    }

    /// Adds an output to a log. A plan that is named by both `--plan` and `[[seal]]` becomes a single output.
    fn add(&mut self, log: &Path, output: OutputSettings) {
        let outputs = &mut self.of(log).outputs;
        match outputs.iter_mut().find(|existing| existing.name == output.name) {
            Some(existing) => *existing = output,
            None => outputs.push(output),
        }
    }
}

/// Returns the canonical path, so that different paths to one file give the same name.
fn name_of(path: &Path) -> String {
    let absolute = path.canonicalize().or_else(|_| std::path::absolute(path));
    absolute.as_deref().unwrap_or(path).display().to_string()
}

/// Returns whether the plan's store is inside a served bucket.
fn is_served(plan: &Plan, config: &Chosen) -> bool {
    let is_in_bucket =
        |url: Url| config.arguments.bucket.iter().any(|bucket| path_in(&url, &bucket.url).is_some());
    Url::parse(&plan.store).is_ok_and(is_in_bucket)
}

/// Opens the plan's store. A store inside a served bucket uses that bucket's endpoint (`--source`).
fn store_of(plan: &Plan, config: &Chosen, settings: &Settings) -> Result<Store, Error> {
    let is_remote = !plan.store.starts_with("file:");
    let endpoint = config.arguments.source.as_ref().filter(|_| is_remote && is_served(plan, config));
    settings.store_at(&plan.store, endpoint.map(|url| url.as_str().trim_end_matches('/')))
}

impl PlanFile {
    fn settings(path: &Path, config: &Arc<Chosen>, settings: Settings, sealing: Sealing) -> OutputSettings {
        let notes = Notes::of_job("seal", &settings);
        let out = Mutex::new(output::Stream::to_notes(&notes));
        let source =
            Arc::new(PlanFile { path: path.to_owned(), chosen: Arc::clone(config), settings, notes, out });
        OutputSettings { name: name_of(path), source, sealing }
    }
}

impl fmt::Debug for PlanFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PlanFile").field(&self.path).finish()
    }
}

impl PlanSource for PlanFile {
    fn plan(&self) -> Result<Plan, Error> {
        // Standard input can be read only once, so reuse the plan that was read with the configuration.
        if self.path == Path::new("-")
            && let Some((plan, _)) = &self.chosen.served
        {
            return Ok(plan.clone());
        }
        read_plan(&self.path).map_err(|error| Error::plan("file", error.message))
    }

    fn upkeep(&self) -> Result<Option<Upkeep>, Error> {
        if self.path == Path::new("-") {
            return Ok(None);
        }
        read_plan_with_upkeep(&self.path)
            .map(|(_, maintenance)| maintenance)
            .map_err(|error| Error::plan("file", error.message))
    }

    fn store(&self, plan: &Plan) -> Result<Store, Error> {
        store_of(plan, &self.chosen, &self.settings)
    }

    fn report(&self, event: Event<'_>) {
        let notes = &self.notes;
        match event {
            Event::Began(plan) => say_of_plan(plan, notes),
            Event::Sealed(chunk, rejected) => {
                drop(tell_sealed(chunk, rejected, &mut locked(&self.out), notes));
            }
            Event::Untaken(untaken) => say_untaken(notes, untaken),
            Event::Overtaken => notes.say(OVERTAKEN),
            Event::Unplaced(misfits) => say_misfits(notes, Some(misfits), UNPLACED),
            Event::Retrying(error) => notes.say(&format!("{error}; trying again")),
            Event::UpkeepFailed(error) => notes.say(&upkeep_failed(error)),
            Event::Failed(error, backoff) => {
                let failure = Failure::from(error.clone());
                notes.fail(&failure);
                notes.say(&format!(
                    "`seal` has ended with {}, and is run again in {}",
                    failure.exit as u8,
                    show_duration(backoff)
                ));
            }
        }
    }
}
