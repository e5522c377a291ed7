//! `loghold config show`: prints the settings that `serve` would use, and where they come from.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches};
use serde::Serialize;
use streams::Identity;

use crate::args;
use crate::args::serve::{ConfigCommand, STREAM_DEFAULTS};
use crate::args::settings::{DATA_DIR_VARIABLE, Settings};
use crate::config::file::typed;
use crate::config::{Config, completed, is_given, options_of_serve};
use crate::process::exit::{Exit, Outcome};
use crate::process::secrets::without_secrets;
use crate::terminal::output::print_rows;

const HEADINGS: [&str; 3] = ["SETTING", "VALUE", "FROM"];

/// Options that are not allowed in the config file, because they apply to a single run or name the file itself.
pub(super) const OF_THE_RUN: [&str; 7] =
    ["take-over", "config", "output", "json", "color", "help", "version"];

/// A row of `config show`: a setting and its origin. The JSON field names are a stable interface.
#[derive(Debug, Serialize, PartialEq, Eq)]
struct Setting {
    name: String,
    value: String,
    origin: String,
}

pub(crate) fn show(
    ConfigCommand::Show { origin, serve }: &ConfigCommand,
    command_settings: &Settings,
) -> Outcome<Exit> {
    let matches = args::command().get_matches();
    let (_, config) = completed(&matches)?;
    let file = serve.config.as_ref().map(|file| file.display().to_string()).unwrap_or_default();
    let mut settings =
        options_of_serve(&matches).map(|matches| settings(matches, &config, &file)).unwrap_or_default();
    add_those_of_streams(&mut settings);
    for setting in &mut settings {
        setting.value = setting.value.split(' ').map(without_secrets).collect::<Vec<_>>().join(" ");
    }
    let columns = if *origin { 3 } else { 2 };
    print_rows(command_settings.format, HEADINGS.get(..columns).unwrap_or_default(), &settings, |setting| {
        let cells = [&setting.name, &setting.value, &setting.origin];
        cells.into_iter().take(columns).cloned().collect()
    })
}

/// Adds the settings of named streams that no option has set: the store and namespace saved at the first start, and the
/// defaults.
fn add_those_of_streams(settings: &mut Vec<Setting>) {
    let Some(dir) = settings.iter().find(|setting| setting.name == "dir") else { return };
    let claim = Identity::of(dir.value.as_ref()).ok().flatten().and_then(|identity| identity.claim);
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
            settings.push(Setting {
                name: name.to_owned(),
                value: value.to_owned(),
                origin: origin.to_owned(),
            });
        }
    }
}

pub(super) fn options() -> Vec<Arg> {
    let all = args::command();
    all.find_subcommand("serve").into_iter().flat_map(|serve| serve.get_arguments().cloned()).collect()
}

fn settings(serve: &ArgMatches, config: &Config, file: &str) -> Vec<Setting> {
    let setting = |arg: &Arg| {
        let id = arg.get_id().as_str();
        let name = arg.get_long().unwrap_or(id);
        if OF_THE_RUN.contains(&name) {
            return None;
        }
        let in_file = match config.table.get(name) {
            Some(value) if !is_given(serve, name) => typed(value),
            _ => Vec::new(),
        };
        if !in_file.is_empty() {
            return Some(Setting {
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
        Some(Setting { name: name.to_owned(), value: values.collect::<Vec<_>>().join(", "), origin })
    };
    let mut settings: Vec<Setting> = options().iter().filter_map(setting).collect();
    let has_dirs = settings.iter().any(|setting| setting.name == "data-dir");
    if !has_dirs && let Some(dirs) = std::env::var_os(DATA_DIR_VARIABLE) {
        settings.push(Setting {
            name: "data-dir".to_owned(),
            value: dirs.to_string_lossy().into_owned(),
            origin: DATA_DIR_VARIABLE.to_owned(),
        });
    }
    let jobs =
        config.followers.iter().map(|job| &job.shown).chain(config.sealers.iter().map(|job| &job.shown));
    settings.extend(jobs.filter_map(|shown| {
        let (name, value) = shown.split_once(' ')?;
        Some(Setting { name: name.to_owned(), value: value.to_owned(), origin: file.to_owned() })
    }));
    settings
}
