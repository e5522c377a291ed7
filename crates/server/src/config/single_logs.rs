//! Opens a stream for each single log, as configured by `--log`, `--plan`, `--keep`, `[[seal]]` and `[[apply]]`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::plans::file::read_plan;
use api::plans::messages::maintenance_failed_message;
use api::plans::messages::{
    LOST_RACE, UNPLACED, print_sealed, report_dropped_values, report_misfits, warn_if_lossy,
};
use cli::args::settings::Settings;
use cli::config::{Job, SealJobConfig};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::spawn_detached;
use cli::process::secrets::redact_urls;
use cli::terminal::notes::Notes;
use cli::terminal::output;
use host::locked;
use quantity::show_duration;
use sealer::{Error, Plan, Store};
use streams::{
    LogLocation, Output, OutputEvent, OutputSettings, PlanSource, SealingMode, SingleLogConfig, Stream,
    Streams, path_in,
};
use url::Url;

use crate::config::{ServedPlan, ServerConfig};

/// The timeout for validating changed plans against their stores during a reload.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The streams of the configured single logs.
#[derive(Debug, Default)]
pub(crate) struct SingleLogs {
    /// The stream names, which are the canonical paths of the log directories.
    names: Vec<String>,
    /// The stream of `--log`.
    pub(crate) appendable: Option<Stream>,
    /// The dataset of `--plan`.
    pub(crate) served: Option<Arc<Output>>,
    /// The `[[seal]]` sections of the config file, each with the dataset that it seals.
    pub(crate) sealers: Vec<(Job<SealJobConfig>, Arc<Output>)>,
}

/// The configured single logs, by stream name.
#[derive(Debug, Default)]
struct LogConfigs(BTreeMap<String, LogConfig>);

#[derive(Debug)]
struct LogConfig {
    dir: PathBuf,
    settings: SingleLogConfig,
}

/// A source of a sealing plan that reads it from a file. Also prints the events of the plan's sealer.
struct PlanFile {
    path: PathBuf,
    config: Arc<ServerConfig>,
    /// The settings of the plan's `[[seal]]` table, or the server's settings if it has none.
    settings: Settings,
    notes: Notes,
    out: Mutex<output::OutputWriter>,
}

impl SingleLogs {
    /// Fails if the store of `--plan` cannot be opened. A directory store is created, so that it can be served. Warns
    /// about plans that are probably misconfigured.
    pub(crate) fn check(config: &ServerConfig) -> CommandResult<()> {
        let sealed = config.file.sealers.iter().map(|job| &job.arguments);
        for (plan, log) in sealed.filter_map(|sealer| Some((read_plan(&sealer.plan).ok()?, &sealer.log))) {
            if let Some(ServedPlan { plan: served, log: served_log, .. }) = &config.served_plan
                && canonical_name(served_log) == canonical_name(log)
                && served.consumer == plan.consumer
                && served.store != plan.store
            {
                Notes::new(&config.settings).note(&format!(
                    "the plans of {} and {} share the consumer {}, so a trim may remove records that one \
                     of them needs: set `consumer` in one plan",
                    served.dataset, plan.dataset, plan.consumer
                ));
            }
            if !is_served(&plan, config) {
                Notes::new(&config.settings).note(&format!(
                    "the tables of {} are not served: to serve them, add {} as a bucket",
                    plan.dataset,
                    redact_urls(&plan.store)
                ));
            }
        }
        let Some(ServedPlan { plan, .. }) = &config.served_plan else { return Ok(()) };
        if plan.dataset == "main" {
            Notes::new(&config.settings)
                .note("DuckDB cannot find a namespace named main: give the dataset another name");
        }
        open_plan_store(plan, config, &config.settings)?;
        Ok(())
    }

    /// Fails if a changed plan is incompatible with its store, or if the store times out.
    pub(crate) fn ensure_plans_compatible(
        config: &Arc<ServerConfig>,
        streams: &Streams,
    ) -> CommandResult<()> {
        let (sender, checked) = sync_channel(1);
        let configured = LogConfigs::from_config(config);
        let streams = streams.clone();
        spawn_detached("plans", move || drop(sender.send(configured.ensure_plans_compatible(&streams))))?;
        checked.recv_timeout(VALIDATION_TIMEOUT).unwrap_or_else(|_| {
            Err(CommandError::new(
                Exit::Error,
                "cannot check a changed plan, because its store does not respond",
            ))
        })
    }

    /// Opens or reconfigures the configured logs, and closes the logs in `previous` that are no longer configured.
    pub(crate) fn open(config: &Arc<ServerConfig>, streams: &Streams, previous: &SingleLogs) -> SingleLogs {
        let configured = LogConfigs::from_config(config);
        let served = config.served_plan.as_ref().map(|served| (&served.log, &served.file));
        for name in &previous.names {
            if !configured.0.contains_key(name) {
                streams.close_log(name);
            }
        }
        let names = configured.0.keys().cloned().collect();
        for (name, LogConfig { dir, settings }) in configured.0 {
            streams.open_log(&name, LogLocation::Dir(dir), settings);
        }
        let output = |log: &Path, plan: &Path| {
            streams
                .log(&canonical_name(log))?
                .outputs()
                .into_iter()
                .find(|output| output.settings().name == canonical_name(plan))
        };
        let sealer =
            |job: &Job<SealJobConfig>| Some((job.clone(), output(&job.arguments.log, &job.arguments.plan)?));
        SingleLogs {
            names,
            appendable: config.log.as_deref().and_then(|log| streams.log(&canonical_name(log))),
            served: served.and_then(|(log, plan)| output(log, plan)),
            sealers: config.file.sealers.iter().filter_map(sealer).collect(),
        }
    }
}

impl LogConfigs {
    fn from_config(config: &Arc<ServerConfig>) -> LogConfigs {
        let mut configured = LogConfigs::default();
        if let Some(log) = &config.log {
            configured.settings_mut(log).retention.clone_from(&config.log_retention);
        }
        if let Some(ServedPlan { log, file: plan, .. }) = &config.served_plan {
            configured.add_output(
                log,
                PlanFile::settings(plan, config, config.settings.clone(), SealingMode::External),
            );
        }
        for Job { arguments: SealJobConfig { log, plan, force }, global, .. } in &config.file.sealers {
            let mut global = global.clone();
            global.ca_file.extend(config.settings.global.ca_file.iter().cloned());
            let settings = Settings::resolve(&global, |_| None);
            let sealing = if *force { SealingMode::Forced } else { SealingMode::Local };
            configured.add_output(log, PlanFile::settings(plan, config, settings, sealing));
        }
        for follower in config.file.followers.iter().map(|job| &job.arguments) {
            if let Some(log) = &follower.log {
                configured.settings_mut(log).followers.push(follower.consumer.clone());
            }
        }
        configured
    }

    fn ensure_plans_compatible(&self, streams: &Streams) -> CommandResult<()> {
        for (name, LogConfig { settings, .. }) in &self.0 {
            for output in streams.log(name).iter().flat_map(Stream::outputs) {
                let newer = settings.outputs.iter().find(|newer| newer.name == output.settings().name);
                if let Some(newer) = newer {
                    output.validate_plan(&*newer.source)?;
                }
            }
        }
        Ok(())
    }

    fn settings_mut(&mut self, log: &Path) -> &mut SingleLogConfig {
        let entry = self.0.entry(canonical_name(log));
        &mut entry
            .or_insert_with(|| LogConfig { dir: log.to_owned(), settings: SingleLogConfig::default() })
            .settings
    }

    /// Adds an output (a plan with its sealer) to a log. A plan that is named by both `--plan` and `[[seal]]` becomes a
    /// single output.
    fn add_output(&mut self, log: &Path, output: OutputSettings) {
        let outputs = &mut self.settings_mut(log).outputs;
        match outputs.iter_mut().find(|existing| existing.name == output.name) {
            Some(existing) => *existing = output,
            None => outputs.push(output),
        }
    }
}

/// Returns the canonical path, so that different paths to one file give the same name.
fn canonical_name(path: &Path) -> String {
    let absolute = path.canonicalize().or_else(|_| std::path::absolute(path));
    absolute.as_deref().unwrap_or(path).display().to_string()
}

/// Returns whether the plan's store is inside a served bucket.
fn is_served(plan: &Plan, config: &ServerConfig) -> bool {
    let is_in_bucket = |url: Url| config.buckets.iter().any(|bucket| path_in(&url, &bucket.url).is_some());
    Url::parse(&plan.store).is_ok_and(is_in_bucket)
}

/// Opens the plan's store. A store inside a served bucket uses that bucket's endpoint (`--source`).
fn open_plan_store(plan: &Plan, config: &ServerConfig, settings: &Settings) -> Result<Store, Error> {
    let is_remote = !plan.store.starts_with("file:");
    let endpoint = config.bucket_endpoint.as_ref().filter(|_| is_remote && is_served(plan, config));
    settings.open_store_at(&plan.store, endpoint.map(|url| url.as_str().trim_end_matches('/')))
}

impl PlanFile {
    fn settings(
        path: &Path,
        config: &Arc<ServerConfig>,
        settings: Settings,
        sealing: SealingMode,
    ) -> OutputSettings {
        let notes = Notes::for_job("seal", &settings);
        let out = Mutex::new(output::OutputWriter::to_notes(&notes));
        let source =
            Arc::new(PlanFile { path: path.to_owned(), config: Arc::clone(config), settings, notes, out });
        OutputSettings { name: canonical_name(path), source, sealing }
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
            && let Some(ServedPlan { plan, .. }) = &self.config.served_plan
        {
            return Ok(plan.clone());
        }
        read_plan(&self.path).map_err(|error| Error::plan("file", error.message))
    }

    fn store(&self, plan: &Plan) -> Result<Store, Error> {
        open_plan_store(plan, &self.config, &self.settings)
    }

    fn report(&self, event: OutputEvent<'_>) {
        let notes = &self.notes;
        match event {
            OutputEvent::Started(plan) => warn_if_lossy(plan, notes),
            OutputEvent::Sealed(chunk, rejected) => {
                drop(print_sealed(chunk, rejected, &mut locked(&self.out), notes));
            }
            OutputEvent::UnmappedValues(unmapped) => report_dropped_values(notes, unmapped),
            OutputEvent::LostRace => notes.note(LOST_RACE),
            OutputEvent::Unplaced(misfits) => report_misfits(notes, Some(misfits), UNPLACED),
            OutputEvent::Retrying(error) => notes.note(&format!("{error}; retrying")),
            OutputEvent::MaintenanceFailed(error) => notes.note(&maintenance_failed_message(error)),
            OutputEvent::Failed(error, backoff) => {
                let failure = CommandError::from(error.clone());
                notes.print_error(&failure);
                notes.note(&format!(
                    "`seal` exited with status {}, and restarts in {}",
                    failure.exit as u8,
                    show_duration(backoff)
                ));
            }
        }
    }
}
