//! `loghold config show`: prints the settings that `serve` would use, and where they come from.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches};
use serde::Serialize;
use streams::Identity;

use crate::args;
use crate::args::serve::{ConfigCommand, STREAM_DEFAULTS};
use crate::args::settings::{DATA_DIR_VARIABLE, Settings};
use crate::config::file::to_arg_values;
use crate::config::{Config, is_set_explicitly, load, serve_matches_of};
use crate::process::exit::{CommandResult, Exit};
use crate::process::secrets::redact_urls;
use crate::terminal::output::print_rows;

const HEADINGS: [&str; 3] = ["SETTING", "VALUE", "FROM"];

/// Options that are not allowed in the config file, because they apply to a single run or name the file itself.
pub(super) const COMMAND_LINE_ONLY: [&str; 7] =
    ["take-over", "config", "output", "json", "color", "help", "version"];

/// A row of `config show`: a setting and its origin. The JSON field names are a stable interface.
#[derive(Debug, Serialize, PartialEq, Eq)]
struct SettingRow {
    name: String,
    value: String,
    origin: String,
}

/// Prints the settings that `serve` would use, with the secrets in URLs redacted.
pub fn show(
    ConfigCommand::Show { origin, serve }: &ConfigCommand,
    command_settings: &Settings,
) -> CommandResult<Exit> {
    let matches = args::command().get_matches();
    let (_, config) = load(&matches)?;
    let file = serve.config.as_ref().map_or_default(|file| file.display().to_string());
    let mut settings =
        serve_matches_of(&matches).map_or_default(|matches| collect_settings(matches, &config, &file));
    add_stream_defaults(&mut settings);
    for setting in &mut settings {
        setting.value = setting.value.split(' ').map(redact_urls).collect::<Vec<_>>().join(" ");
    }
    let columns = if *origin { 3 } else { 2 };
    print_rows(command_settings.format, HEADINGS.get(..columns).unwrap_or_default(), &settings, |setting| {
        let cells = [&setting.name, &setting.value, &setting.origin];
        cells.into_iter().take(columns).cloned().collect()
    })
}

/// Adds rows for the named-stream settings that no option has set: the store and namespace that the server saved in its
/// directory at its first start, and the built-in defaults.
fn add_stream_defaults(settings: &mut Vec<SettingRow>) {
    let Some(dir) = settings.iter().find(|setting| setting.name == "dir") else { return };
    let claim = Identity::read(dir.value.as_ref()).ok().flatten().and_then(|identity| identity.claim);
    let mut fallbacks = Vec::new();
    if let Some(claim) = &claim {
        if let Some(store) = claim.store.as_deref() {
            fallbacks.push(("store", store, "the first start"));
        }
        fallbacks.push(("namespace", claim.namespace.as_str(), "the first start"));
    }
    fallbacks.extend(STREAM_DEFAULTS.map(|(name, value)| (name, value, "default")));
    for (name, value, origin) in fallbacks {
        if settings.iter().all(|setting| setting.name != name) {
            settings.push(SettingRow {
                name: name.to_owned(),
                value: value.to_owned(),
                origin: origin.to_owned(),
            });
        }
    }
}

pub(super) fn serve_options() -> Vec<Arg> {
    let all = args::command();
    all.find_subcommand("serve").into_iter().flat_map(|serve| serve.get_arguments().cloned()).collect()
}

fn collect_settings(serve: &ArgMatches, config: &Config, file: &str) -> Vec<SettingRow> {
    let setting = |arg: &Arg| {
        let id = arg.get_id().as_str();
        let name = arg.get_long().unwrap_or(id);
        if COMMAND_LINE_ONLY.contains(&name) {
            return None;
        }
        let in_file = match config.table.get(name) {
            Some(value) if !is_set_explicitly(serve, name) => to_arg_values(value),
            _ => Vec::new(),
        };
        if !in_file.is_empty() {
            return Some(SettingRow {
                name: name.to_owned(),
                value: in_file.join(", "),
                origin: file.to_owned(),
            });
        }

        let origin = match serve.value_source(id)? {
            ValueSource::CommandLine => "command line".to_owned(),
            ValueSource::EnvVariable => arg.get_env().unwrap_or_default().to_string_lossy().into_owned(),
            _ if arg.get_action().takes_values() => "default".to_owned(),
            // A boolean flag that is off is not listed.
            _ => return None,
        };
        let values = serve.get_raw(id).into_iter().flatten().map(|value| value.to_string_lossy());
        Some(SettingRow { name: name.to_owned(), value: values.collect::<Vec<_>>().join(", "), origin })
    };

    let mut settings: Vec<SettingRow> = serve_options().iter().filter_map(setting).collect();
    let has_dirs = settings.iter().any(|setting| setting.name == "data-dir");
    if !has_dirs && let Some(dirs) = std::env::var_os(DATA_DIR_VARIABLE) {
        settings.push(SettingRow {
            name: "data-dir".to_owned(),
            value: dirs.to_string_lossy().into_owned(),
            origin: DATA_DIR_VARIABLE.to_owned(),
        });
    }

    let jobs = config
        .followers
        .iter()
        .map(|job| &job.command_line)
        .chain(config.sealers.iter().map(|job| &job.command_line));
    settings.extend(jobs.filter_map(|shown| {
        let (name, value) = shown.split_once(' ')?;
        Some(SettingRow { name: name.to_owned(), value: value.to_owned(), origin: file.to_owned() })
    }));
    settings.extend(config.alerts.iter().map(|rule| SettingRow {
        name: format!("alerts.{}", rule.name),
        value: rule.description(),
        origin: file.to_owned(),
    }));
    settings
}
