//! Resolves the global options and the environment into the settings of a command, mostly those of the data manager.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chunk_store::{ConnectionSettings, Store};
use data_manager::AwayDir;
use data_manager::data_manager::Parts;
use data_manager::data_source::DataSource;
use data_manager::options::{DataDir, Network, Options};
use data_manager::sources::FileSource;

use crate::args::dir::path_mistake;
use crate::args::{GlobalArguments, Output, OutputFormat};
use crate::process::exit::{CommandError, CommandResult};
use crate::process::header_file::read_headers;

/// The environment variable that lists the data directories.
pub const DATA_DIR_VARIABLE: &str = "LOGHOLD_DATA_DIR";

/// The file that identifies a data directory of `loghold serve DIR`, and the subdirectory that contains its data
/// manager's files.
pub const STREAMS_MARKER_FILE: &str = "loghold.json";
pub const HOLD_DIR: &str = "hold";

/// The resolved global settings of a command.
#[derive(Debug, Clone)]
pub struct Settings {
    data_dirs: Vec<PathBuf>,
    /// The hold's options, without the data directories.
    options: Options,
    pub format: OutputFormat,
    pub global: GlobalArguments,
}

impl Settings {
    /// Combines the command line with the environment, which is read through `variable`. The command line
    /// takes precedence.
    pub fn resolve(arguments: &GlobalArguments, variable: impl Fn(&str) -> Option<OsString>) -> Settings {
        let data_dirs: Vec<PathBuf> = if arguments.data_dir.is_empty() {
            let listed = variable(DATA_DIR_VARIABLE).unwrap_or_default();
            std::env::split_paths(&listed).filter(|dir| !dir.as_os_str().is_empty()).collect()
        } else {
            arguments.data_dir.clone()
        };

        // A data directory of `loghold serve DIR` keeps its data manager's files in a subdirectory. Opening the data
        // directory itself would wrongly show an empty, healthy cache.
        let manager_dir = |dir: PathBuf| {
            if dir.join(STREAMS_MARKER_FILE).is_file() && dir.join(HOLD_DIR).is_dir() {
                dir.join(HOLD_DIR)
            } else {
                dir
            }
        };
        let data_dirs = data_dirs.into_iter().map(manager_dir).collect();

        let mut options = Options::new("");
        options.limits.bytes_per_second_max = arguments.limit_rate;
        if let Some(bytes) = arguments.keep_free {
            options.limits.free_bytes_min = bytes;
        }
        if let Some(connections) = arguments.connections {
            options.limits.connections_max = connections;
            options.limits.connections_per_source_max = connections;
        }
        if arguments.allow_private {
            options.network = Network::Private;
        }
        options.ca_files.clone_from(&arguments.ca_file);
        options.mirrors.clone_from(&arguments.mirror);

        Settings {
            data_dirs,
            options,
            format: match arguments.output {
                Output::Json => OutputFormat::Json,
                Output::Jsonl => OutputFormat::Jsonl,
                Output::Raw => OutputFormat::Raw,
                Output::Table | Output::Vertical | Output::Csv | Output::Sheet | Output::Parquet => {
                    OutputFormat::Table
                }
            },
            global: arguments.clone(),
        }
    }

    /// Returns the settings with the current request headers of `--header-file`. Until then they have none, so that a
    /// command that downloads nothing does not depend on the file.
    pub fn with_headers(&self) -> CommandResult<Settings> {
        let mut settings = self.clone();
        if let Some(file) = self.header_file() {
            settings.options.headers = read_headers(file)?;
        }
        Ok(settings)
    }

    /// Returns the path of `--header-file`.
    pub fn header_file(&self) -> Option<&Path> {
        self.global.header_file.as_deref()
    }

    /// Returns the canonical path of `--header-file`, by which a command and a server compare their files.
    pub fn canonical_header_file(&self) -> Option<String> {
        let file = self.header_file()?;
        Some(file.canonicalize().as_deref().unwrap_or(file).display().to_string())
    }

    /// Returns the options for opening the hold. Fails if no data directory is given.
    pub fn manager_options(&self) -> CommandResult<Options> {
        if self.data_dirs.is_empty() {
            return Err(CommandError::usage("no data directory is specified")
                .hint(format!("use --data-dir DIR, or set {DATA_DIR_VARIABLE}")));
        }
        if let Some((dir, problem)) = self.data_dirs.iter().find_map(|dir| Some((dir, path_mistake(dir)?))) {
            return Err(CommandError::usage(format!(
                "{DATA_DIR_VARIABLE} contains {}: {problem}",
                dir.display()
            )));
        }
        let mut options = self.options.clone();
        options.data_dirs =
            self.data_dirs.iter().map(|dir| DataDir { path: dir.clone(), bytes_max: None }).collect();
        Ok(options)
    }

    /// Returns the settings without the data directories whose disks are not mounted.
    #[must_use]
    pub fn without_unmounted(&self, unmounted: &[AwayDir]) -> Settings {
        let is_mounted = |dir: &Path| match std::path::absolute(dir) {
            Ok(dir) => unmounted.iter().all(|other| other.dir != dir),
            Err(_) => true,
        };
        let mut settings = self.clone();
        settings.data_dirs.retain(|dir| is_mounted(dir));
        settings.global.data_dir.retain(|dir| is_mounted(dir));
        settings
    }

    /// Returns these settings with the data directories of `other`.
    #[must_use]
    pub fn with_data_dirs_of(self, other: &Settings) -> Settings {
        Settings { data_dirs: other.data_dirs.clone(), ..self }
    }

    /// Returns the names of the download options that the user has set.
    pub fn download_options(&self) -> impl Iterator<Item = &'static str> {
        let given = &self.global;
        let options = [
            ("allow-private", given.allow_private),
            ("limit-rate", given.limit_rate.is_some()),
            ("keep-free", given.keep_free.is_some()),
            ("connections", given.connections.is_some()),
            ("mirror", !given.mirror.is_empty()),
            ("ca-file", !given.ca_file.is_empty()),
        ];
        options.into_iter().filter(|(_, is_given)| *is_given).map(|(name, _)| name)
    }

    /// Returns the `Parts` (overrides of default components) for opening the hold. With `--allow-files`, they add the
    /// download source for `file://` URLs.
    pub fn manager_parts(&self) -> Parts {
        if self.global.allow_files { Settings::manager_parts_with_files() } else { Parts::default() }
    }

    /// Returns whether chunk descriptors may refer to local files.
    pub fn allows_files(&self) -> bool {
        self.global.allow_files
    }

    /// Like [`Settings::manager_parts`], but always with the `file://` source. For commands whose user names the source
    /// explicitly.
    pub fn manager_parts_with_files() -> Parts {
        let file: Arc<dyn DataSource> = Arc::new(FileSource);
        Parts { sources: vec![("file".to_string(), file)], ..Parts::default() }
    }

    /// Returns the data directories, which are empty if the user has named none.
    pub fn data_dirs(&self) -> &[PathBuf] {
        &self.data_dirs
    }

    /// Opens the store of sealed chunks at a URL.
    pub fn open_store(&self, url: &str) -> Result<Store, chunk_store::Error> {
        self.open_store_at(url, None)
    }

    /// Opens a store. `endpoint` overrides the endpoint from the environment.
    pub fn open_store_at(&self, url: &str, endpoint: Option<&str>) -> Result<Store, chunk_store::Error> {
        let mut connection = ConnectionSettings::default();
        connection.endpoint = endpoint.map(str::to_owned);
        connection.ca_files.clone_from(&self.options.ca_files);
        Store::open_by(url, &connection)
    }

    /// Returns the network options for commands that download from a URL without opening a data manager.
    pub fn source_options(&self) -> &Options {
        &self.options
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::exit::Exit;

    fn resolved(arguments: &GlobalArguments, dirs: &str) -> Settings {
        Settings::resolve(arguments, |name| (name == DATA_DIR_VARIABLE).then(|| dirs.into()))
    }

    #[test]
    fn the_command_line_wins_over_the_environment() {
        let given = GlobalArguments { data_dir: vec!["/one".into()], ..GlobalArguments::default() };
        let dirs = |settings: &Settings| {
            let options = settings.manager_options().unwrap();
            options.data_dirs.into_iter().map(|dir| dir.path).collect::<Vec<_>>()
        };
        assert_eq!(dirs(&resolved(&given, "/two")), [PathBuf::from("/one")]);
        let none = GlobalArguments::default();
        assert_eq!(dirs(&resolved(&none, "/two:/three:")), [PathBuf::from("/two"), PathBuf::from("/three")]);
    }

    #[test]
    fn without_a_data_directory_the_manager_is_not_opened() {
        let failure = resolved(&GlobalArguments::default(), "").manager_options().unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.hint.unwrap().contains("--data-dir"));
    }

    #[test]
    fn limits_reach_the_manager() {
        let arguments = GlobalArguments {
            allow_private: true,
            limit_rate: Some(4_096),
            keep_free: Some(7),
            connections: Some(3),
            output: Output::Json,
            ..GlobalArguments::default()
        };
        let settings = resolved(&arguments, "/one");
        let options = settings.manager_options().unwrap();
        assert_eq!(options.network, Network::Private);
        assert_eq!(options.limits.bytes_per_second_max, Some(4_096));
        assert_eq!(options.limits.free_bytes_min, 7);
        assert_eq!((options.limits.connections_max, options.limits.connections_per_source_max), (3, 3));
        assert_eq!(settings.format, OutputFormat::Json);
    }
}
