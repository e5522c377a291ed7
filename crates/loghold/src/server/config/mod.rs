//! `ServerConfig`: the server's configuration, from the command line, the environment and the config file.

pub(crate) mod location;
pub(crate) mod single_logs;

use std::path::PathBuf;

use budget::Budget;
use host::MemoryLimits;
use quantity::show_bytes;
use rtrans::Reader;
use sealer::Plan;
use streams::path_in;
use url::Url;

use crate::args::serve::{BucketArgument, QUERY_BYTES_MIN, ServeArguments};
use crate::args::settings::Settings;
use crate::args::{self, Arguments, Command};
use crate::config::{self, Config};
use crate::plans::file::{log_dir_from_env, read_plan};
use crate::process::exit::{CommandError, CommandResult};
use crate::server::config::location::StreamsLocation;
use crate::terminal::notes::Notes;

/// The complete configuration, as read at startup or by one reload.
#[derive(Debug)]
pub(crate) struct ServerConfig {
    pub(crate) arguments: ServeArguments,
    pub(crate) settings: Settings,
    pub(crate) file: Config,
    /// The plan given by `--plan`, and the directory of its log.
    pub(crate) served_plan: Option<(Plan, PathBuf)>,
    /// Where the named streams are stored. `None` without DIR.
    pub(crate) location: Option<StreamsLocation>,
}

/// The limits for SQL queries: concurrency, and the memory limit and timeout of each query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryLimits {
    pub(crate) concurrency: usize,
    pub(crate) memory: u64,
    pub(crate) timeout: std::time::Duration,
}

impl ServerConfig {
    /// Reads the current configuration, and runs the validations that have no side effects.
    pub(crate) fn read() -> CommandResult<ServerConfig> {
        let (parsed, config) = config::load(&args::command().get_matches())?;
        let Arguments { command: Command::Serve(mut arguments), mut global } = parsed else {
            return Err(CommandError::usage("the command line is none of `serve`"));
        };
        let location = StreamsLocation::read(&mut arguments, &mut global)?;
        let settings = Settings::resolve(&global, |name| std::env::var_os(name));
        let mut served = None;
        if let Some(plan) = arguments.plan.as_deref().map(read_plan).transpose()? {
            let log = arguments.log.clone().or_else(log_dir_from_env);
            let log = log.ok_or_else(|| {
                CommandError::usage("no log is named").hint("give --log DIR, or set LOGHOLD_LOG")
            })?;
            Reader::open(&log).map_err(sealer::Error::from)?;
            // With `--http` the server accepts appends, so it becomes the log's writer. Otherwise a log that only
            // `LOGHOLD_LOG` names is left to other writers.
            if arguments.log.is_none() && arguments.http.is_some() {
                arguments.log = Some(log.clone());
            }
            // Also serve the bucket that the log is sealed into.
            arguments.bucket.extend(bucket_for_plan(&plan, &arguments)?);
            served = Some((plan, log));
        } else if let Some(log) = &arguments.log {
            Reader::open(log)?;
        }
        settings.hold_options().map_err(|failure| match settings.data_dirs() {
            [] => failure.hint("`loghold serve DIR` takes records into streams; to serve only buckets or a log, give --data-dir DIR, or set LOGHOLD_DATA_DIR"),
            _ => failure,
        })?;
        Ok(ServerConfig { arguments, settings, file: config, served_plan: served, location })
    }

    /// Fails if `newer` changes a setting that a reload cannot apply, such as an address or the memory budget.
    pub(crate) fn ensure_reloadable(&self, newer: &ServerConfig) -> CommandResult<()> {
        if newer.location != self.location {
            return Err(CommandError::usage(
                "another directory, store or namespace for the streams needs a restart",
            ));
        }
        let fixed = |arguments: &ServeArguments| {
            (
                arguments.memory,
                arguments.s3_advertised.clone(),
                arguments.journal_settings(0),
                arguments.advertise.clone(),
                arguments.queries,
                arguments.query_memory,
                arguments.query_time,
            )
        };
        if fixed(&newer.arguments) != fixed(&self.arguments) {
            return Err(CommandError::usage(
                "another value of memory, ack, put-every, advertise, s3-advertised or a limit of queries needs a restart",
            ));
        }
        let ports = |arguments: &ServeArguments| {
            let has_credentials =
                (arguments.keys.is_some(), arguments.http_token.is_some(), arguments.tls_cert.is_some());
            (arguments.s3, arguments.http, arguments.kafka, arguments.bucket.is_empty(), has_credentials)
        };
        if ports(&newer.arguments) == ports(&self.arguments) {
            return Ok(());
        }
        Err(CommandError::usage(
            "other addresses need a restart, and so does adding or removing the first bucket, keys, a token or a certificate",
        ))
    }

    /// Fails if a sealer's plan file exists but is invalid. A missing file is allowed, because the sealer waits for it.
    pub(crate) fn ensure_plans_valid(&self) -> CommandResult<()> {
        let plans = self.file.sealers.iter().map(|job| &job.arguments.plan);
        plans.filter(|plan| plan.exists()).try_for_each(|plan| read_plan(plan).map(drop))
    }

    /// Returns the size of the memory budget. The default leaves memory for the page cache and other processes.
    pub(crate) fn memory(&self) -> u64 {
        let MemoryLimits { machine, group } = host::memory_limits();
        self.arguments
            .memory
            .unwrap_or(group.map_or(machine / 2, |limit| limit / 4 * 3).max(Budget::BYTES_MIN))
    }

    pub(crate) fn budget(&self, notes: &Notes) -> Budget {
        let MemoryLimits { machine, group } = host::memory_limits();
        let bytes = self.memory();
        let limit = group.unwrap_or(machine);
        if bytes > limit {
            let bytes = show_bytes(bytes);
            let limit = show_bytes(limit);
            notes.note(&format!(
                "the daemon may take {bytes} of memory, and the system ends it at {limit}: see --memory"
            ));
        }
        Budget::new(bytes)
    }

    /// Returns the query limits. By default, the engine processes divide the memory outside the server's budget.
    pub(crate) fn query_limits(&self) -> QueryLimits {
        let MemoryLimits { machine, group } = host::memory_limits();
        let arguments = &self.arguments;
        let per_query =
            group.unwrap_or(machine).saturating_sub(self.memory()) / arguments.queries.max(1) as u64;
        let memory = arguments.query_memory.unwrap_or(per_query.clamp(QUERY_BYTES_MIN, 1 << 30));
        QueryLimits { concurrency: arguments.queries, memory, timeout: arguments.query_time }
    }

    /// Returns the warnings about options that cover less than their names suggest.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let buckets = &self.arguments.bucket;
        if self.arguments.http_token.is_some() && self.arguments.keys.is_none() && !buckets.is_empty() {
            warnings.push("--http-token does not protect the port for engines (--s3), so every user of this machine can read all tables: add --keys".to_owned());
        }
        if self.settings.global.limit_rate.is_some()
            && buckets.iter().any(|bucket| bucket.url.scheme() != "file")
        {
            warnings.push("--limit-rate limits chunk downloads, and not the bucket cache".to_owned());
        }
        warnings
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.arguments.tls_cert.is_some() { "https" } else { "http" }
    }
}

/// Returns the bucket that the log is sealed into, named after the dataset. Returns `None` if a configured bucket
/// already contains the plan's store.
fn bucket_for_plan(plan: &Plan, arguments: &ServeArguments) -> CommandResult<Option<BucketArgument>> {
    let url = Url::parse(&plan.store).map_err(|error| CommandError::usage(error.to_string()))?;
    if arguments.bucket.iter().any(|bucket| path_in(&url, &bucket.url).is_some()) {
        return Ok(None);
    }
    let name = BucketArgument::sanitize_name(&plan.dataset);
    if arguments.bucket.iter().any(|bucket| bucket.name == name) {
        let message =
            format!("the log is sealed into {}, and the bucket {name} is somewhere else", plan.store);
        return Err(CommandError::usage(message).hint("name the store too, as --bucket OTHER_NAME=URL"));
    }
    Ok(Some(BucketArgument { name, url }))
}
