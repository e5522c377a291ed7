//! Reads the file of a sealing plan, and the log directory in `LOGHOLD_LOG`.

use std::path::{Path, PathBuf};

use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::read_text;
use sealer::{Plan, Upkeep};

/// The size limit of a plan file.
pub(crate) const PLAN_BYTES_MAX: usize = 1 << 20;

/// Reads and parses a sealing plan, without its maintenance settings.
pub fn read_plan(path: &Path) -> CommandResult<Plan> {
    read_plan_with_maintenance(path).map(|(plan, _)| plan)
}

/// Reads and parses a sealing plan, and its table maintenance settings if it has any.
pub fn read_plan_with_maintenance(path: &Path) -> CommandResult<(Plan, Option<Upkeep>)> {
    let bytes = read_text(path, PLAN_BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| CommandError::usage("the plan is not UTF-8 text"))?;
    Ok(Plan::parse_with_upkeep(&text)?)
}

/// Returns the log directory in `LOGHOLD_LOG`, unless the variable is unset or empty.
pub fn log_dir_from_env() -> Option<PathBuf> {
    std::env::var_os("LOGHOLD_LOG").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}
