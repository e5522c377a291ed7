//! `loghold.toml`, the config file of `serve`. Each key has the name of an option. The command line and the environment
//! take precedence over the file.

mod fields;
mod file;
mod show;
mod text;

use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};
use quantity::{parse_age, parse_bytes, parse_duration};
use streams::{Expire, Keep, parse_namespace};
use toml::Table;

use crate::args::apply::{ALL_BLOCKS, ApplyArguments, CONSUMER, PATIENCE};
use crate::args::sealing::parse_store;
use crate::args::serve::{
    ConfigCommand, ServeArguments, parse_ack, parse_address, parse_advertised, parse_advertised_url,
    parse_bucket, parse_endpoint, parse_host, parse_kafka, parse_memory, parse_put_every, parse_queries,
    parse_query_memory, parse_query_time,
};
use crate::args::{Arguments, Command, GlobalArguments};
use crate::config::file::{
    ApplyTable, File, Global, Over, SealTable, parse_dir, path, read_table, shown_job,
};
pub(crate) use crate::config::show::show;
use crate::config::text::Text;
use crate::process::exit::{Failure, Outcome};
use crate::process::input::read_text;
use crate::text::block_range::parse_block_range_from;

/// The size limit of a config file.
const BYTES_MAX: usize = 1 << 20;

/// The content of a config file, besides the values that are merged into the options of `serve`.
#[derive(Debug, Default)]
pub(crate) struct Config {
    /// The whole file, with its keys normalized to option names.
    table: Table,
    pub(crate) sealers: Vec<Job<Sealer>>,
    pub(crate) followers: Vec<Job<ApplyArguments>>,
}

/// A background job that runs for as long as `serve` does: a `[[seal]]` or `[[apply]]` table.
#[derive(Clone, Debug)]
pub(crate) struct Job<A> {
    /// The equivalent standalone command line, for display.
    pub(crate) shown: String,
    pub(crate) arguments: A,
    pub(crate) global: GlobalArguments,
}

/// A `[[seal]]` table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sealer {
    pub(crate) log: PathBuf,
    pub(crate) plan: PathBuf,
    pub(crate) force: bool,
}

/// Returns the parsed arguments, merged with the config file that `--config` names.
pub(crate) fn completed(matches: &ArgMatches) -> Outcome<(Arguments, Config)> {
    let mut arguments = Arguments::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
    let (Command::Serve(serve) | Command::Config(ConfigCommand::Show { serve, .. })) = &mut arguments.command
    else {
        return Ok((arguments, Config::default()));
    };
    let (Some(file), Some(serve_matches)) = (serve.config.clone(), options_of_serve(matches)) else {
        return Ok((arguments, Config::default()));
    };
    let bytes = read_text(&file, BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| wrong(&file, "it is no UTF-8 text"))?;
    let is_explicit = |name: &str| is_given(serve_matches, name);
    let config = complete(&text, &Over(&is_explicit), serve, &mut arguments.global)
        .map_err(|problem| wrong(&file, &problem))?;
    Ok((arguments, config))
}

fn wrong(file: &Path, problem: &str) -> Failure {
    Failure::usage(format!("{}: {problem}", file.display()))
}

/// Returns the matches of the `serve` options, if the command is `serve` or `config show`.
fn options_of_serve(matches: &ArgMatches) -> Option<&ArgMatches> {
    match matches.subcommand()? {
        ("serve", serve) => Some(serve),
        ("config", config) => config.subcommand_matches("show"),
        _ => None,
    }
}

/// Returns whether the command line or the environment sets an option.
fn is_given(serve: &ArgMatches, name: &str) -> bool {
    // Clap's id of an option is its name in snake case.
    let source = serve.value_source(&name.replace('-', "_"));
    let has_dirs =
        || std::env::var_os(crate::args::settings::DATA_DIR_VARIABLE).is_some_and(|dirs| !dirs.is_empty());
    matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable))
        || (name == "data-dir" && has_dirs())
}

fn complete(
    text: &str,
    overlay: &Over<'_>,
    serve: &mut ServeArguments,
    global: &mut GlobalArguments,
) -> Result<Config, String> {
    let table = file::parse(text)?;
    let (file, file_global): (File, Global) = read_table(&table)?;
    file_global.complete(overlay, global)?;
    overlay.one("dir", &mut serve.dir, file.dir, parse_dir)?;
    overlay.one("store", &mut serve.store, file.store, parse_store)?;
    overlay.one("ack", &mut serve.ack, file.ack, parse_ack)?;
    overlay.one("put-every", &mut serve.put_every, file.put_every, parse_put_every)?;
    overlay.one("advertise", &mut serve.advertise, file.advertise, parse_host)?;
    overlay.one("seal-after", &mut serve.seal_after, file.seal_after, parse_duration)?;
    overlay.all("expire", &mut serve.expire, file.expire, Expire::parse)?;
    overlay.one("grace", &mut serve.grace, file.grace, parse_age)?;
    overlay.one("namespace", &mut serve.namespace, file.namespace, parse_namespace)?;
    overlay.one("kafka", &mut serve.kafka, file.kafka, parse_kafka)?;
    overlay.one("kafka-advertised", &mut serve.kafka_advertised, file.kafka_advertised, parse_advertised)?;
    overlay.one(
        "kafka-partitions",
        &mut serve.kafka_partitions,
        file.kafka_partitions,
        streams::parse_partitions,
    )?;
    overlay.switch("kafka-accept-replicas", &mut serve.kafka_accept_replicas, file.kafka_accept_replicas);
    overlay.one("group-expiry", &mut serve.group_expiry, file.group_expiry, parse_age)?;
    overlay.one("streams-max", &mut serve.streams_max, file.streams_max, str::parse::<usize>)?;
    overlay.one("memory", &mut serve.memory, file.memory, parse_memory)?;
    overlay.one("queries", &mut serve.queries, file.queries, parse_queries)?;
    overlay.one("query-memory", &mut serve.query_memory, file.query_memory, parse_query_memory)?;
    overlay.one("query-time", &mut serve.query_time, file.query_time, parse_query_time)?;
    overlay.one("s3-advertised", &mut serve.s3_advertised, file.s3_advertised, parse_advertised_url)?;
    overlay.all("bucket", &mut serve.bucket, file.bucket, parse_bucket)?;
    overlay.one("s3", &mut serve.s3, file.s3, parse_address)?;
    overlay.one("source", &mut serve.source, file.source, parse_endpoint)?;
    overlay.one("keys", &mut serve.keys, file.keys, path)?;
    overlay.one("http", &mut serve.http, file.http, parse_address)?;
    overlay.one("http-token", &mut serve.http_token, file.http_token, path)?;
    if !overlay.0("json-log") && !overlay.0("json-messages") {
        serve.json_messages = file.json_messages || file.json_log;
    }
    overlay.one("tls-cert", &mut serve.tls_cert, file.tls_cert, path)?;
    overlay.one("tls-key", &mut serve.tls_key, file.tls_key, path)?;
    overlay.one("plan", &mut serve.plan, file.plan, path)?;
    overlay.one("log", &mut serve.log, file.log, parse_dir)?;
    overlay.all("keep", &mut serve.keep, file.keep, Keep::parse)?;
    overlay.one("fleet", &mut serve.fleet, file.fleet, parse_store)?;
    overlay.one("cache-size", &mut serve.cache_size, file.cache_size, parse_bytes)?;
    overlay.one("stale-max", &mut serve.stale_max, file.stale_max, parse_duration)?;
    let requirements = [
        ("http-token needs http", serve.http_token.is_some() && serve.http.is_none() && serve.dir.is_none()),
        ("tls-cert and tls-key need each other", serve.tls_cert.is_some() != serve.tls_key.is_some()),
        ("keep needs log", !serve.keep.is_empty() && serve.log.is_none() && serve.dir.is_none()),
    ];
    if let Some((problem, _)) = requirements.into_iter().find(|(_, is_missing)| *is_missing) {
        return Err(problem.to_owned());
    }
    let sealers = file.seal.0.iter().map(|table| job("seal", table, sealer)).collect::<Result<_, _>>()?;
    let followers =
        file.apply.0.iter().map(|table| job("apply", table, follower)).collect::<Result<_, _>>()?;
    Ok(Config { table, sealers, followers })
}

fn job<T: serde::de::DeserializeOwned, A>(
    name: &str,
    table: &Table,
    read: fn(T) -> Result<A, String>,
) -> Result<Job<A>, String> {
    let parse = || -> Result<Job<A>, String> {
        let (job_table, file_global): (T, Global) = read_table(table)?;
        let mut global = GlobalArguments::default();
        file_global.complete(&Over(&|_| false), &mut global)?;
        Ok(Job { shown: shown_job(name, table), arguments: read(job_table)?, global })
    };
    parse().map_err(|problem| format!("[[{name}]]: {problem}"))
}

fn sealer(table: SealTable) -> Result<Sealer, String> {
    if table.example || table.once || table.end || table.why {
        return Err("example, once, end and why are for a command that ends".to_owned());
    }
    let log = table
        .log
        .or_else(|| std::env::var("LOGHOLD_LOG").ok().map(Text))
        .ok_or("the setting log is missing")?;
    Ok(Sealer {
        log: log.parse("log", parse_dir)?,
        plan: table.plan.parse("plan", path)?,
        force: table.force,
    })
}

fn follower(table: ApplyTable) -> Result<ApplyArguments, String> {
    if table.consumer.is_some() && table.log.is_none() {
        return Err("consumer needs log".to_owned());
    }
    let or_default = |value: Option<Text>, default: &str| value.unwrap_or_else(|| Text(default.to_owned()));
    Ok(ApplyArguments {
        from: table.from.parse("from", parse_store)?,
        blocks: or_default(table.blocks, ALL_BLOCKS).parse("blocks", parse_block_range_from)?,
        follow: true,
        log: table.log.map(|log| log.parse("log", parse_dir)).transpose()?,
        consumer: or_default(table.consumer, CONSUMER).0,
        patience: or_default(table.patience, PATIENCE).parse("patience", parse_duration)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::show::{OF_THE_RUN, options};

    fn read(text: &str) -> Result<(ServeArguments, GlobalArguments, Config), String> {
        let matches = crate::args::command().get_matches_from(["loghold", "serve"]);
        let Arguments { command: Command::Serve(mut serve), mut global } =
            Arguments::from_arg_matches(&matches).unwrap()
        else {
            panic!("it is the command line of `serve`")
        };
        complete(text, &Over(&|_| false), &mut serve, &mut global).map(|config| (serve, global, config))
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
        let followers = config.followers.iter().map(|job| (job.shown.as_str(), job.arguments.blocks.start));
        let expected =
            [("apply --follow --blocks=5.. --from=s3://a/x", 5), ("apply --follow --from=s3://b", 0)];
        assert_eq!(followers.collect::<Vec<_>>(), expected);
        assert_eq!(config.sealers[0].shown, "seal --follow --log=l --plan=p --quiet");
        assert!(config.sealers[0].global.quiet && !global.quiet);
    }

    #[test]
    fn each_option_of_serve_is_a_key() {
        for arg in options() {
            let Some(name) = arg.get_long().filter(|name| !OF_THE_RUN.contains(name)) else { continue };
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
            ("allow-private = 'yes'", "allow-private is true or false"),
            ("s3 = true", "s3 has no value"),
            ("output = 'json'", "there is no setting output"),
            ("a = 1\nb = ", "line 2: "),
        ] {
            let problem = read(text).unwrap_err();
            assert!(problem.contains(expected), "{text}: {problem}");
        }
    }
}
