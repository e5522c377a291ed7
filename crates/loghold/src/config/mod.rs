//! `loghold.toml`: the settings of `serve`. Each key has the name of an option. The command line and the
//! environment take precedence over the file.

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

/// A longer file is not a settings file.
const BYTES_MAX: usize = 1 << 20;

/// What a settings file has besides the options of `serve`.
#[derive(Debug, Default)]
pub(crate) struct Config {
    /// Its keys, as options are spelt.
    table: Table,
    pub(crate) sealers: Vec<Job<Sealer>>,
    pub(crate) followers: Vec<Job<ApplyArguments>>,
}

/// Work that goes on for as long as `serve` does.
#[derive(Clone, Debug)]
pub(crate) struct Job<A> {
    /// The command that would do the same in a process of its own.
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

/// Returns the arguments of a command line, completed by the settings file that it names.
pub(crate) fn completed(given: &ArgMatches) -> Outcome<(Arguments, Config)> {
    let mut arguments = Arguments::from_arg_matches(given).unwrap_or_else(|error| error.exit());
    let (Command::Serve(serve) | Command::Config(ConfigCommand::Show { serve, .. })) = &mut arguments.command
    else {
        return Ok((arguments, Config::default()));
    };
    let Some((file, given)) = serve.config.clone().zip(options_of_serve(given)) else {
        return Ok((arguments, Config::default()));
    };
    let text = String::from_utf8(read_text(&file, BYTES_MAX)?).map_err(|_| "it is no UTF-8 text".to_owned());
    let is_given = |name: &str| is_given(given, name);
    let config = text.and_then(|text| complete(&text, &Over(&is_given), serve, &mut arguments.global));
    let config = config.map_err(|what| wrong(&file, &what))?;
    Ok((arguments, config))
}

fn wrong(file: &Path, what: &str) -> Failure {
    Failure::usage(format!("{}: {what}", file.display()))
}

/// Returns the options of `serve`, if the command line has them.
fn options_of_serve(given: &ArgMatches) -> Option<&ArgMatches> {
    match given.subcommand()? {
        ("serve", serve) => Some(serve),
        ("config", config) => config.subcommand_matches("show"),
        _ => None,
    }
}

/// Returns whether the command line or the environment sets an option.
fn is_given(serve: &ArgMatches, name: &str) -> bool {
    // The id of an option is its name, with other separators.
    let source = serve.value_source(&name.replace('-', "_"));
    let has_dirs =
        || std::env::var_os(crate::args::settings::DATA_DIR_VARIABLE).is_some_and(|dirs| !dirs.is_empty());
    matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable))
        || (name == "data-dir" && has_dirs())
}

fn complete(
    text: &str,
    over: &Over<'_>,
    serve: &mut ServeArguments,
    global: &mut GlobalArguments,
) -> Result<Config, String> {
    let table = file::parse(text)?;
    let (file, of_all): (File, Global) = read_table(&table)?;
    of_all.complete(over, global)?;
    over.one("dir", &mut serve.dir, file.dir, parse_dir)?;
    over.one("store", &mut serve.store, file.store, parse_store)?;
    over.one("ack", &mut serve.ack, file.ack, parse_ack)?;
    over.one("put-every", &mut serve.put_every, file.put_every, parse_put_every)?;
    over.one("advertise", &mut serve.advertise, file.advertise, parse_host)?;
    over.one("seal-after", &mut serve.seal_after, file.seal_after, parse_duration)?;
    over.all("expire", &mut serve.expire, file.expire, Expire::parse)?;
    over.one("grace", &mut serve.grace, file.grace, parse_age)?;
    over.one("namespace", &mut serve.namespace, file.namespace, parse_namespace)?;
    over.one("kafka", &mut serve.kafka, file.kafka, parse_kafka)?;
    over.one("kafka-advertised", &mut serve.kafka_advertised, file.kafka_advertised, parse_advertised)?;
    over.one(
        "kafka-partitions",
        &mut serve.kafka_partitions,
        file.kafka_partitions,
        streams::parse_partitions,
    )?;
    over.switch("kafka-accept-replicas", &mut serve.kafka_accept_replicas, file.kafka_accept_replicas);
    over.one("group-expiry", &mut serve.group_expiry, file.group_expiry, parse_age)?;
    over.one("streams-max", &mut serve.streams_max, file.streams_max, str::parse::<usize>)?;
    over.one("memory", &mut serve.memory, file.memory, parse_memory)?;
    over.one("queries", &mut serve.queries, file.queries, parse_queries)?;
    over.one("query-memory", &mut serve.query_memory, file.query_memory, parse_query_memory)?;
    over.one("query-time", &mut serve.query_time, file.query_time, parse_query_time)?;
    over.one("s3-advertised", &mut serve.s3_advertised, file.s3_advertised, parse_advertised_url)?;
    over.all("bucket", &mut serve.bucket, file.bucket, parse_bucket)?;
    over.one("s3", &mut serve.s3, file.s3, parse_address)?;
    over.one("source", &mut serve.source, file.source, parse_endpoint)?;
    over.one("keys", &mut serve.keys, file.keys, path)?;
    over.one("http", &mut serve.http, file.http, parse_address)?;
    over.one("http-token", &mut serve.http_token, file.http_token, path)?;
    if !over.0("json-log") && !over.0("json-messages") {
        serve.json_messages = file.json_messages || file.json_log;
    }
    over.one("tls-cert", &mut serve.tls_cert, file.tls_cert, path)?;
    over.one("tls-key", &mut serve.tls_key, file.tls_key, path)?;
    over.one("plan", &mut serve.plan, file.plan, path)?;
    over.one("log", &mut serve.log, file.log, parse_dir)?;
    over.all("keep", &mut serve.keep, file.keep, Keep::parse)?;
    over.one("fleet", &mut serve.fleet, file.fleet, parse_store)?;
    over.one("cache-size", &mut serve.cache_size, file.cache_size, parse_bytes)?;
    over.one("stale-max", &mut serve.stale_max, file.stale_max, parse_duration)?;
    let needs = [
        ("http-token needs http", serve.http_token.is_some() && serve.http.is_none() && serve.dir.is_none()),
        ("tls-cert and tls-key need each other", serve.tls_cert.is_some() != serve.tls_key.is_some()),
        ("keep needs log", !serve.keep.is_empty() && serve.log.is_none() && serve.dir.is_none()),
    ];
    if let Some((what, _)) = needs.into_iter().find(|(_, is_missing)| *is_missing) {
        return Err(what.to_owned());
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
    let job = read_table(table).and_then(|(own, of_all): (T, Global)| {
        let mut global = GlobalArguments::default();
        of_all.complete(&Over(&|_| false), &mut global)?;
        Ok(Job { shown: shown_job(name, table), arguments: read(own)?, global })
    });
    job.map_err(|problem| format!("[[{name}]]: {problem}"))
}

fn sealer(table: SealTable) -> Result<Sealer, String> {
    if [table.example, table.once, table.end, table.why].contains(&true) {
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
    let or = |given: Option<Text>, default: &str| given.unwrap_or_else(|| Text(default.to_owned()));
    Ok(ApplyArguments {
        from: table.from.parse("from", parse_store)?,
        blocks: or(table.blocks, ALL_BLOCKS).parse("blocks", parse_block_range_from)?,
        follow: true,
        log: table.log.map(|log| log.parse("log", parse_dir)).transpose()?,
        consumer: or(table.consumer, CONSUMER).0,
        patience: or(table.patience, PATIENCE).parse("patience", parse_duration)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::show::{OF_THE_RUN, options};

    fn read(text: &str) -> Result<(ServeArguments, GlobalArguments, Config), String> {
        let given = crate::args::command().get_matches_from(["loghold", "serve"]);
        let Arguments { command: Command::Serve(mut serve), mut global } =
            Arguments::from_arg_matches(&given).unwrap()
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
        let wanted =
            [("apply --follow --blocks=5.. --from=s3://a/x", 5), ("apply --follow --from=s3://b", 0)];
        assert_eq!(followers.collect::<Vec<_>>(), wanted);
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
        for (text, said) in [
            ("buckets = []", "did you mean bucket?"),
            ("[[aply]]\nfrom = 'x'", "did you mean apply?"),
            ("[[apply]]\nform = 'x'", "[[apply]]: there is no setting form: did you mean from?"),
            ("allow-private = 'yes'", "allow-private is true or false"),
            ("s3 = true", "s3 has no value"),
            ("output = 'json'", "there is no setting output"),
            ("a = 1\nb = ", "line 2: "),
        ] {
            let problem = read(text).unwrap_err();
            assert!(problem.contains(said), "{text}: {problem}");
        }
    }
}
