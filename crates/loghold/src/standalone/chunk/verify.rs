//! `loghold chunk verify`: verifies the local chunks, and downloads corrupt ones again.

use api::chunk_operations::context::Context;
use api::chunk_operations::verify::VerifyOutcome;
use cli::args::VerifyArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print_rows;
use quantity::counted;

const HEADINGS: [&str; 4] = ["CHUNK", "STATE", "DAMAGE", "ERROR"];

pub(crate) fn run(context: &Context, arguments: &VerifyArguments) -> CommandResult<Exit> {
    let VerifyOutcome { damaged: damages, stopped } =
        context.access(Context::open_manager)?.run(arguments)?;
    print_rows(context.settings.format, &HEADINGS, &damages, |damage| {
        let state = if damage.is_healed { "healed" } else { "damaged" };
        let error = damage.error.clone().unwrap_or_default();
        vec![damage.id.clone(), state.to_string(), damage.reason.clone(), error]
    })?;
    let not_healed = damages.iter().filter(|damage| !damage.is_healed).count();
    let remaining = counted(not_healed, "corrupt chunk");
    match stopped {
        Some(exit) => Err(CommandError::new(exit, format!("stopped before {remaining} could be repaired"))),
        _ if not_healed > 0 => {
            let failure = CommandError::new(Exit::Corrupt, format!("{remaining} could not be repaired"));
            Err(failure.hint(
                "corrupt chunks are moved to .quarantine, and missing chunks reappear when their files are \
                 back; or download them again with `loghold chunk get`",
            ))
        }
        _ => Ok(Exit::Done),
    }
}
