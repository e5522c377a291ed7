//! Reads the file of a sealing plan, and the log directory in `LOGHOLD_LOG`.

use std::path::{Path, PathBuf};

use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::read_text;
use sealer::Plan;

/// The size limit of a plan file.
pub(crate) const PLAN_BYTES_MAX: usize = 1 << 20;

/// Reads and parses a sealing plan.
pub fn read_plan(path: &Path) -> CommandResult<Plan> {
    let bytes = read_text(path, PLAN_BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| CommandError::usage("the plan is not UTF-8 text"))?;
    Ok(Plan::parse(&text)?)
}

/// Returns the log directory in `LOGHOLD_LOG`, unless the variable is unset or empty.
pub fn log_dir_from_env() -> Option<PathBuf> {
    std::env::var_os("LOGHOLD_LOG").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}
