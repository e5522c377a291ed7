//! `loghold log repair`: shows what can be repaired, and repairs it if requested.

use cli::args::log::RepairArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print_rows;
use rtrans::{check_on, plan_repair, repair};
use serde::Serialize;

use crate::standalone::log::{LogContext, check};

/// A step of the repair, or damage that no step can repair.
#[derive(Debug, Serialize)]
struct RepairStep {
    state: &'static str,
    what: String,
}

pub(crate) fn run(context: &LogContext, arguments: &RepairArguments) -> CommandResult<Exit> {
    let disk = context.disk()?;
    let findings = check_on(&disk)?;
    let full_plan = plan_repair(disk.root(), &findings)?;
    let plan = if arguments.give_up { full_plan.clone() } else { full_plan.clone().without_giving_up() };
    let repaired = if arguments.yes { Some(repair(disk.root(), &plan)?) } else { None };

    let state = if arguments.yes { "done" } else { "planned" };
    let mut steps = Vec::new();
    for action in &plan.actions {
        steps.push(RepairStep { state, what: action.to_string() });
    }
    for action in full_plan.actions.iter().filter(|action| !plan.actions.contains(action)) {
        steps.push(RepairStep { state: "needs --give-up", what: action.to_string() });
    }
    for finding in &full_plan.unmendable {
        steps.push(RepairStep { state: "cannot be mended", what: finding.to_string() });
    }
    print_rows(context.format, &["STATE", "WHAT"], &steps, |step| {
        vec![step.state.to_string(), step.what.clone()]
    })?;

    let Some(repaired) = repaired else {
        if steps.is_empty() {
            context.notes.note("nothing needs repair");
            return Ok(Exit::Done);
        }
        context.notes.note(match (plan.actions.is_empty(), full_plan.actions.is_empty()) {
            (false, _) => "nothing was changed: back up the directory, then add --yes to repair the log",
            (true, false) => {
                "nothing was changed: back up the directory first; --give-up --yes removes unreadable \
                 records permanently"
            }
            (true, true) => "the corruption cannot be repaired: restore the log from a backup",
        });
        return Ok(if findings.is_sound() { Exit::Done } else { Exit::Corrupt });
    };

    check::print_summary(context, &repaired.findings);
    if repaired.findings.is_sound() {
        return Ok(Exit::Done);
    }
    let damage = repaired.findings.list.iter().find(|finding| finding.severity == rtrans::Severity::Damage);
    let first = damage.map_or_else(String::new, |finding| format!(": {}", finding.at));
    Err(CommandError::new(Exit::Corrupt, format!("corruption remains{first}")).hint(
        "restore the log from a backup, or add --give-up; for format 1, import the log into a new one, \
         which skips the unreadable records",
    ))
}
