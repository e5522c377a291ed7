//! Reads the file of a sealing plan, and the log directory in `LOGHOLD_LOG`.

use crate::process::exit::{Failure, Outcome};
use crate::process::input::read_text;
use sealer::{Plan, Upkeep};
use std::path::{Path, PathBuf};

/// The size limit of a plan file.
pub(crate) const PLAN_BYTES_MAX: usize = 1 << 20;

pub(crate) fn read_plan(path: &Path) -> Outcome<Plan> {
    read_plan_with_upkeep(path).map(|(plan, _)| plan)
}

pub(crate) fn read_plan_with_upkeep(path: &Path) -> Outcome<(Plan, Option<Upkeep>)> {
    let bytes = read_text(path, PLAN_BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| Failure::usage("the plan is not UTF-8 text"))?;
    Ok(Plan::parse_with_upkeep(&text)?)
}

pub(crate) fn log_of_environment() -> Option<PathBuf> {
    std::env::var_os("LOGHOLD_LOG").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}
