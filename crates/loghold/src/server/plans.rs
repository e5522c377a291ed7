//! Turns `--log`, `--plan`, `--keep`, `[[seal]]` and the logs of `[[apply]]` into streams.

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

/// How long a reload waits for the stores of changed plans.
const CHECK_MAX: Duration = Duration::from_secs(20);

/// The streams of the logs that the settings name.
#[derive(Debug, Default)]
pub(super) struct Logs {
    /// Their names, which are the paths of their directories.
    names: Vec<String>,
    /// The stream of `--log`.
    pub(super) offered: Option<Stream>,
    /// The dataset of `--plan`.
    pub(super) served: Option<Arc<Output>>,
    /// The `[[seal]]` tables, each with its dataset.
    pub(super) sealers: Vec<(Job<Sealer>, Arc<Output>)>,
}

/// The settings of the streams by their names, each with the directory of its log.
#[derive(Debug, Default)]
struct Wanted(BTreeMap<String, (PathBuf, StreamSettings)>);

/// A plan in a file, and the daemon's output for what its sealer does.
struct PlanFile {
    path: PathBuf,
    chosen: Arc<Chosen>,
    /// Those of its sealer, if it has one.
    settings: Settings,
    notes: Notes,
    out: Mutex<output::Stream>,
}

impl Logs {
    /// Fails if the store of `--plan` cannot be opened. A directory is made, so that it can be served. Warns of
    /// plans that will not do what they seem to.
    pub(super) fn check(chosen: &Chosen) -> Outcome<()> {
        let sealed = chosen.config.sealers.iter().map(|job| &job.arguments);
        for (plan, log) in sealed.filter_map(|sealer| Some((read_plan(&sealer.plan).ok()?, &sealer.log))) {
            if let Some((served, _)) = chosen.served.as_ref().filter(|(_, own)| name_of(own) == name_of(log))
                && served.consumer == plan.consumer
                && served.store != plan.store
            {
                Notes::new(&chosen.settings).say(&format!(
                    "the plans of {} and {} share the consumer {}, so a trim may take records that one of them needs: set `consumer` in one",
                    served.dataset, plan.dataset, plan.consumer
                ));
            }
            if !is_served(&plan, chosen) {
                Notes::new(&chosen.settings).say(&format!(
                    "the tables of {} are not served: for that, name {} as a bucket",
                    plan.dataset,
                    without_secrets(&plan.store)
                ));
            }
        }
        let Some((plan, _)) = &chosen.served else { return Ok(()) };
        if plan.dataset == "main" {
            Notes::new(&chosen.settings)
                .say("DuckDB finds no namespace that is called main: give the dataset another name");
        }
        Ok(store_of(plan, chosen, &chosen.settings).map(drop)?)
    }

    /// Fails if a changed plan does not fit its store, or if the store does not answer in time.
    pub(super) fn expect_fit(chosen: &Arc<Chosen>, streams: &Streams) -> Outcome<()> {
        let (sender, checked) = sync_channel(1);
        let (wanted, streams) = (Wanted::by(chosen), streams.clone());
        start_thread("plans", move || drop(sender.send(wanted.expect_fit(&streams))))?;
        checked.recv_timeout(CHECK_MAX).unwrap_or_else(|_| {
            Err(Failure::new(
                Exit::Error,
                "a changed plan cannot be checked, because its store does not answer",
            ))
        })
    }

    /// Makes the streams what the settings ask for. Those of `before` that are no longer wanted are closed.
    pub(super) fn open(chosen: &Arc<Chosen>, streams: &Streams, before: &Logs) -> Logs {
        let (arguments, config, wanted) = (&chosen.arguments, &chosen.config, Wanted::by(chosen));
        let served = chosen.served.as_ref().map(|(_, log)| log).zip(arguments.plan.as_ref());
        before
            .names
            .iter()
            .filter(|name| !wanted.0.contains_key(*name))
            .for_each(|name| streams.close_log(name));
        let names = wanted.0.keys().cloned().collect();
        for (name, (dir, settings)) in wanted.0 {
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
            sealers: config.sealers.iter().filter_map(sealer).collect(),
        }
    }
}

impl Wanted {
    fn by(chosen: &Arc<Chosen>) -> Wanted {
        let (arguments, config, mut wanted) = (&chosen.arguments, &chosen.config, Wanted::default());
        if let Some(log) = &arguments.log {
            wanted.of(log).keep.clone_from(&arguments.keep);
        }
        if let Some(((_, log), plan)) = chosen.served.as_ref().zip(arguments.plan.as_ref()) {
            wanted.add(log, PlanFile::settings(plan, chosen, chosen.settings.clone(), Sealing::Elsewhere));
        }
        for Job { arguments: Sealer { log, plan, force }, global, .. } in &config.sealers {
            let mut global = global.clone();
            global.ca_file.extend(chosen.settings.given.ca_file.iter().cloned());
            let (settings, sealing) =
                (Settings::resolve(&global, |_| None), if *force { Sealing::Forced } else { Sealing::Here });
            wanted.add(log, PlanFile::settings(plan, chosen, settings, sealing));
        }
        for follower in config.followers.iter().map(|job| &job.arguments) {
            if let Some(log) = &follower.log {
                wanted.of(log).followers.push(follower.consumer.clone());
            }
        }
        wanted
    }

    fn expect_fit(&self, streams: &Streams) -> Outcome<()> {
        for (name, (_, settings)) in &self.0 {
            for output in streams.log(name).iter().flat_map(Stream::outputs) {
                let newer = settings.outputs.iter().find(|newer| newer.name == output.settings().name);
                newer.map_or(Ok(()), |newer| output.expect_fit(&*newer.source))?;
            }
        }
        Ok(())
    }

    fn of(&mut self, log: &Path) -> &mut StreamSettings {
        &mut self.0.entry(name_of(log)).or_insert_with(|| (log.to_owned(), StreamSettings::default())).1
    }

    /// Adds a dataset. A plan that is served and sealed is one dataset.
    fn add(&mut self, log: &Path, output: OutputSettings) {
        let outputs = &mut self.of(log).outputs;
        match outputs.iter_mut().find(|known| known.name == output.name) {
            Some(known) => *known = output,
            None => outputs.push(output),
        }
    }
}

/// Returns one name for all paths of a file.
fn name_of(path: &Path) -> String {
    let whole = path.canonicalize().or_else(|_| std::path::absolute(path));
    whole.as_deref().unwrap_or(path).display().to_string()
}

/// Returns whether the store of a plan lies in a bucket that is served.
fn is_served(plan: &Plan, chosen: &Chosen) -> bool {
    let has = |url: Url| chosen.arguments.bucket.iter().any(|bucket| path_in(&url, &bucket.url).is_some());
    Url::parse(&plan.store).is_ok_and(has)
}

/// Opens the store of a plan. If it lies in a bucket that is served, it is at the same endpoint.
fn store_of(plan: &Plan, chosen: &Chosen, settings: &Settings) -> Result<Store, Error> {
    let is_remote = !plan.store.starts_with("file:");
    let endpoint = chosen.arguments.source.as_ref().filter(|_| is_remote && is_served(plan, chosen));
    settings.store_at(&plan.store, endpoint.map(|url| url.as_str().trim_end_matches('/')))
}

impl PlanFile {
    fn settings(path: &Path, chosen: &Arc<Chosen>, settings: Settings, sealing: Sealing) -> OutputSettings {
        let notes = Notes::of_job("seal", &settings);
        let out = Mutex::new(output::Stream::to_notes(&notes));
        let source =
            Arc::new(PlanFile { path: path.to_owned(), chosen: Arc::clone(chosen), settings, notes, out });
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
        // Standard input can be read only once.
        let served = self.chosen.served.as_ref().filter(|_| self.path == Path::new("-"));
        let plan = served.map_or_else(|| read_plan(&self.path), |(plan, _)| Ok(plan.clone()));
        plan.map_err(|failure| Error::plan("file", failure.message))
    }

    fn upkeep(&self) -> Result<Option<Upkeep>, Error> {
        if self.path == Path::new("-") {
            return Ok(None);
        }
        read_plan_with_upkeep(&self.path)
            .map(|(_, upkeep)| upkeep)
            .map_err(|failure| Error::plan("file", failure.message))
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
            Event::Failed(error, pause) => {
                let failure = Failure::from(error.clone());
                notes.fail(&failure);
                notes.say(&format!(
                    "`seal` has ended with {}, and is run again in {}",
                    failure.exit as u8,
                    show_duration(pause)
                ));
            }
        }
    }
}
