//! `loghold.toml`, the config file of `serve`. Each key has the name of an option. The command line and the environment
//! take precedence over the file.

pub mod alerts;
mod fields;
mod file;
mod show;
mod value;

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};
use quantity::{parse_age, parse_bytes, parse_duration};
use streams::{LogRetention, TableRetentionRule, parse_namespace};
use toml::Table;

use crate::args::apply::{ALL_BLOCKS, ApplyArguments, DEFAULT_CONSUMER, DEFAULT_RETRY_TIMEOUT};
use crate::args::sealing::parse_store;
use crate::args::serve::{
    ConfigCommand, ServeArguments, parse_ack, parse_address, parse_advertised, parse_advertised_url,
    parse_append_wait, parse_bucket, parse_endpoint, parse_external_url, parse_host, parse_kafka,
    parse_memory, parse_postgres, parse_put_every, parse_queries, parse_query_disk, parse_query_memory,
    parse_query_time,
};
use crate::args::{Arguments, Command, GlobalArguments};
use crate::config::alerts::{AlertRule, parse_rules};
use crate::config::file::{
    ApplyTable, ConfigFile, GlobalKeys, Overlay, SealTable, job_command_line, parse_dir, parse_path,
    read_table,
};
pub use crate::config::show::show;
use crate::config::value::RawSetting;
use crate::process::exit::{CommandError, CommandResult};
use crate::process::input::read_text;
use crate::text::block_range::parse_open_block_range;

/// The size limit of a config file.
const BYTES_MAX: usize = 1 << 20;

/// The content of a config file, besides the values that are merged into the options of `serve`.
#[derive(Debug, Default)]
pub struct Config {
    /// The whole file, with its keys normalized to option names.
    table: Table,
    /// The `[[seal]]` tables.
    pub sealers: Vec<Job<SealJobConfig>>,
    /// The `[[apply]]` tables.
    pub followers: Vec<Job<ApplyArguments>>,
    /// The `[alerts.NAME]` tables.
    pub alerts: Vec<AlertRule>,
}

impl Config {
    /// Returns whether the command line, the environment or this file sets an option of `serve`.
    pub fn is_set(&self, matches: &ArgMatches, name: &str) -> bool {
        self.table.contains_key(name)
            || serve_matches_of(matches).is_some_and(|serve| is_set_explicitly(serve, name))
    }
}

/// A background job that runs for as long as `serve` does: a `[[seal]]` or `[[apply]]` table.
#[derive(Clone, Debug)]
pub struct Job<A> {
    /// The command line that would run this background job outside of `serve`, for display.
    pub command_line: String,
    /// The options of the job's command.
    pub arguments: A,
    /// The global options that the job runs with.
    pub global: GlobalArguments,
}

/// A `[[seal]]` table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealJobConfig {
    /// The directory of the log to seal.
    pub log: PathBuf,
    /// The file of the sealing plan.
    pub plan: PathBuf,
    /// Whether to seal the first chunk even if most of its records are rejected.
    pub force: bool,
}

/// Returns the parsed arguments, merged with the config file that `--config` names.
pub fn load(matches: &ArgMatches) -> CommandResult<(Arguments, Config)> {
    let mut arguments = Arguments::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
    let (Command::Serve(serve) | Command::Config(ConfigCommand::Show { serve, .. })) = &mut arguments.command
    else {
        return Ok((arguments, Config::default()));
    };
    let (Some(file), Some(serve_matches)) = (serve.config.clone(), serve_matches_of(matches)) else {
        return Ok((arguments, Config::default()));
    };
    let bytes = read_text(&file, BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| config_error(&file, "the file is not valid UTF-8"))?;
    let is_explicit = |name: &str| is_set_explicitly(serve_matches, name);
    let config = merge_file(&text, &Overlay(&is_explicit), serve, &mut arguments.global)
        .map_err(|problem| config_error(&file, &problem))?;
    Ok((arguments, config))
}

fn config_error(file: &Path, problem: &str) -> CommandError {
    CommandError::usage(format!("{}: {problem}", file.display()))
}

/// Returns the matches of the `serve` options, if the command is `serve` or `config show`.
fn serve_matches_of(matches: &ArgMatches) -> Option<&ArgMatches> {
    match matches.subcommand()? {
        ("serve", serve) => Some(serve),
        ("config", config) => config.subcommand_matches("show"),
        _ => None,
    }
}

/// Returns whether the command line or the environment sets an option.
fn is_set_explicitly(serve: &ArgMatches, name: &str) -> bool {
    // Clap's id of an option is its name in snake case.
    let source = serve.value_source(&name.replace('-', "_"));
    let has_dirs =
        || std::env::var_os(crate::args::settings::DATA_DIR_VARIABLE).is_some_and(|dirs| !dirs.is_empty());
    matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable))
        || (name == "data-dir" && has_dirs())
}

fn merge_file(
    text: &str,
    overlay: &Overlay<'_>,
    serve: &mut ServeArguments,
    global: &mut GlobalArguments,
) -> Result<Config, String> {
    let table = file::parse(text)?;
    let (file, file_global): (ConfigFile, GlobalKeys) = read_table(&table)?;
    file_global.merge_into(overlay, global)?;

    overlay.set("dir", &mut serve.dir, file.dir, parse_dir)?;
    overlay.set("store", &mut serve.store, file.store, parse_store)?;
    overlay.set("ack", &mut serve.ack, file.ack, parse_ack)?;
    overlay.set("put-every", &mut serve.put_every, file.put_every, parse_put_every)?;
    overlay.set("advertise", &mut serve.advertise, file.advertise, parse_host)?;
    overlay.set("seal-after", &mut serve.seal_after, file.seal_after, parse_duration)?;
    overlay.set_list("expire", &mut serve.expire, file.expire, TableRetentionRule::parse)?;
    overlay.set("grace", &mut serve.grace, file.grace, parse_age)?;
    overlay.set("namespace", &mut serve.namespace, file.namespace, parse_namespace)?;
    overlay.set("kafka", &mut serve.kafka, file.kafka, parse_kafka)?;
    overlay.set("kafka-advertised", &mut serve.kafka_advertised, file.kafka_advertised, parse_advertised)?;
    overlay.set(
        "kafka-partitions",
        &mut serve.kafka_partitions,
        file.kafka_partitions,
        streams::parse_partitions,
    )?;
    overlay.set_flag("kafka-accept-replicas", &mut serve.kafka_accept_replicas, file.kafka_accept_replicas);
    overlay.set("schema-registry", &mut serve.schema_registry, file.schema_registry, parse_endpoint)?;
    overlay.set("postgres", &mut serve.postgres, file.postgres, parse_postgres)?;
    overlay.set_flag("store-iceberg", &mut serve.store_iceberg, file.store_iceberg);
    overlay.set("group-expiry", &mut serve.group_expiry, file.group_expiry, parse_age)?;
    overlay.set("streams-max", &mut serve.streams_max, file.streams_max, str::parse::<usize>)?;
    overlay.set("memory", &mut serve.memory, file.memory, parse_memory)?;
    overlay.set("queries", &mut serve.queries, file.queries, parse_queries)?;
    overlay.set("query-memory", &mut serve.query_memory, file.query_memory, parse_query_memory)?;
    overlay.set("query-disk", &mut serve.query_disk, file.query_disk, parse_query_disk)?;
    overlay.set("append-wait", &mut serve.append_wait, file.append_wait, parse_append_wait)?;
    overlay.set("query-time", &mut serve.query_time, file.query_time, parse_query_time)?;
    overlay.set("external-url", &mut serve.external_url, file.external_url, parse_external_url)?;
    overlay.set("s3-advertised", &mut serve.s3_advertised, file.s3_advertised, parse_advertised_url)?;
    overlay.set_list("bucket", &mut serve.bucket, file.bucket, parse_bucket)?;
    overlay.set("s3", &mut serve.s3, file.s3, parse_address)?;
    overlay.set("source", &mut serve.source, file.source, parse_endpoint)?;
    overlay.set("keys", &mut serve.keys, file.keys, parse_path)?;
    overlay.set("http", &mut serve.http, file.http, parse_address)?;
    overlay.set("http-token", &mut serve.http_token, file.http_token, parse_path)?;

    if !overlay.0("json-messages") {
        serve.json_messages = file.json_messages;
    }

    overlay.set("tls-cert", &mut serve.tls_cert, file.tls_cert, parse_path)?;
    overlay.set("tls-key", &mut serve.tls_key, file.tls_key, parse_path)?;
    overlay.set("plan", &mut serve.plan, file.plan, parse_path)?;
    overlay.set("log", &mut serve.log, file.log, parse_dir)?;
    overlay.set_list("keep", &mut serve.keep, file.keep, LogRetention::parse)?;
    overlay.set("fleet", &mut serve.fleet, file.fleet, parse_store)?;
    overlay.set("cache-size", &mut serve.cache_size, file.cache_size, parse_bytes)?;
    overlay.set("stale-max", &mut serve.stale_max, file.stale_max, parse_duration)?;

    let requirements = [
        ("http-token needs http", serve.http_token.is_some() && serve.http.is_none() && serve.dir.is_none()),
        ("tls-cert and tls-key must be set together", serve.tls_cert.is_some() != serve.tls_key.is_some()),
        ("keep needs log", !serve.keep.is_empty() && serve.log.is_none() && serve.dir.is_none()),
    ];
    if let Some((problem, _)) = requirements.into_iter().find(|(_, is_missing)| *is_missing) {
        return Err(problem.to_owned());
    }

    let sealers =
        file.seal.0.iter().map(|table| parse_job("seal", table, parse_seal_job)).collect::<Result<_, _>>()?;
    let followers = file
        .apply
        .0
        .iter()
        .map(|table| parse_job("apply", table, parse_apply_job))
        .collect::<Result<_, _>>()?;
    let alerts = parse_rules(&file.alerts, &file.alertmanager.0, file.alertmanager_file.as_deref())?;
    Ok(Config { table, sealers, followers, alerts })
}

fn parse_job<T: serde::de::DeserializeOwned, A>(
    name: &str,
    table: &Table,
    read: fn(T) -> Result<A, String>,
) -> Result<Job<A>, String> {
    let parse = || -> Result<Job<A>, String> {
        let (job_table, file_global): (T, GlobalKeys) = read_table(table)?;
        let mut global = GlobalArguments::default();
        file_global.merge_into(&Overlay(&|_| false), &mut global)?;
        if global.header_file.is_some() {
            return Err("header-file applies to the whole server: move it above the first table".to_owned());
        }
        Ok(Job { command_line: job_command_line(name, table), arguments: read(job_table)?, global })
    };
    parse().map_err(|problem| format!("[[{name}]]: {problem}"))
}

fn parse_seal_job(table: SealTable) -> Result<SealJobConfig, String> {
    if table.example || table.once || table.end || table.why {
        return Err("example, once, end and why apply only to one-off commands".to_owned());
    }
    let log = table
        .log
        .or_else(|| std::env::var("LOGHOLD_LOG").ok().map(RawSetting))
        .ok_or("the setting log is missing")?;
    Ok(SealJobConfig {
        log: log.parse("log", parse_dir)?,
        plan: table.plan.parse("plan", parse_path)?,
        force: table.force,
    })
}

fn parse_apply_job(table: ApplyTable) -> Result<ApplyArguments, String> {
    if table.consumer.is_some() && table.log.is_none() {
        return Err("consumer needs log".to_owned());
    }
    let or_default =
        |value: Option<RawSetting>, default: &str| value.unwrap_or_else(|| RawSetting(default.to_owned()));
    Ok(ApplyArguments {
        from: table.from.parse("from", parse_store)?,
        blocks: or_default(table.blocks, ALL_BLOCKS).parse("blocks", parse_open_block_range)?,
        follow: true,
        log: table.log.map(|log| log.parse("log", parse_dir)).transpose()?,
        consumer: or_default(table.consumer, DEFAULT_CONSUMER).0,
        patience: or_default(table.patience, DEFAULT_RETRY_TIMEOUT).parse("patience", parse_duration)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::show::{COMMAND_LINE_ONLY, serve_options};

    fn read(text: &str) -> Result<(ServeArguments, GlobalArguments, Config), String> {
        let matches = crate::args::command().get_matches_from(["loghold", "serve"]);
        let Arguments { command: Command::Serve(mut serve), mut global } =
            Arguments::from_arg_matches(&matches).unwrap()
        else {
            panic!("it is the command line of `serve`")
        };
        merge_file(text, &Overlay(&|_| false), &mut serve, &mut global).map(|config| (serve, global, config))
    }

    #[test]
    fn a_key_is_an_option_and_a_table_a_job() {
        let (serve, global, config) = read(
            "s3 = 9001\ncache_size = \"1GiB\"\nAllow-Private = true\nallow-files = false\nbucket = [\"a\", \"b=/srv/b\"]\n\
             [[apply]]\nfrom = \"s3://a/x\"\nblocks = \"5..\"\n[[apply]]\nfrom = \"s3://b\"\n[seal]\nplan = \"p\"\nlog = \"l\"\nquiet = true\n",
        )
        .unwrap();
        assert_eq!((serve.s3.port(), serve.cache_size, serve.bucket.len()), (9001, 1 << 30, 2));
        assert!(global.allow_private && !global.allow_files);
        let followers =
            config.followers.iter().map(|job| (job.command_line.as_str(), job.arguments.blocks.start));
        let expected =
            [("apply --follow --blocks=5.. --from=s3://a/x", 5), ("apply --follow --from=s3://b", 0)];
        assert_eq!(followers.collect::<Vec<_>>(), expected);
        assert_eq!(config.sealers[0].command_line, "seal --follow --log=l --plan=p --quiet");
        assert!(config.sealers[0].global.quiet && !global.quiet);
    }

    #[test]
    fn each_option_of_serve_is_a_key() {
        for arg in serve_options() {
            let Some(name) = arg.get_long().filter(|name| !COMMAND_LINE_ONLY.contains(name)) else {
                continue;
            };
            let problem = read(&format!("{name} = 0.5")).unwrap_err();
            assert!(problem.starts_with(name), "{problem}");
        }
    }

    #[test]
    fn what_is_no_setting_is_named_with_what_was_meant() {
        for (text, expected) in [
            ("buckets = []", "did you mean bucket?"),
            ("[[aply]]\nfrom = 'x'", "did you mean apply?"),
            ("[[apply]]\nform = 'x'", "[[apply]]: there is no setting form: did you mean from?"),
            ("[[apply]]\nfrom = 's3://a'\nheader-file = 'h'", "[[apply]]: header-file applies to the whole"),
            ("allow-private = 'yes'", "allow-private must be true or false"),
            ("s3 = true", "s3 has an invalid value"),
            ("output = 'json'", "there is no setting output"),
            ("a = 1\nb = ", "line 2: "),
            ("[alerts.a]\nsql = 'x'", "[alerts.a]: nobody would be notified"),
            ("[alerts.a]\nsql = 'x'\nwebhok = 'http://a'", "did you mean webhook?"),
            ("[alerts.a]\nsql = 'x'\nwebhook = 'a/secret'", "[alerts.a]: webhook must be a URL that"),
            ("[alerts.a]\nsql = 'x'\nevery = '0s'", "every must be between"),
            ("[alerts.a]\nsql = 'x'\nevery = 'http://a/secret'", "[alerts.a]: every must be between"),
            ("[alerts.a]\nsql = 'x'\nwebhook-file = 'http://a/secret'", "expects a file name"),
            ("[alerts.a]\nsql = 'x'\nwebhook = 'http://a'\nformat = 'chat'", "format must be json,"),
            ("[alerts]\nsql = 'x'", "as in [alerts.errors]"),
            ("[[alerts]]\nsql = 'x'", "as in [alerts.errors]"),
        ] {
            let problem = read(text).unwrap_err();
            assert!(problem.contains(expected), "{text}: {problem}");
        }
    }
}
