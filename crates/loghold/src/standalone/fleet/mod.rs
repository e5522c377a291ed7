//! `loghold fleet`: the commands for a fleet, a group of workers among which the chunks of a store are distributed.

pub(crate) mod follow;
pub(crate) mod join;
mod operators;
mod planning;
pub(crate) mod report;

use ::fleet::FleetStore;
use api::chunk_operations::join::open_fleet_store;
use cli::args::fleet::{FleetCommand, Meeting};
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};

pub(crate) fn run(command: &FleetCommand, settings: &Settings) -> CommandResult<Exit> {
    match command {
        FleetCommand::Join(arguments) => join::run(arguments, settings),
        FleetCommand::Follow(arguments) => follow::run(arguments, settings),
        FleetCommand::Run(arguments) => planning::run(arguments, settings),
        FleetCommand::Place(arguments) => planning::plan(arguments, settings),
        FleetCommand::Status(meeting) => report::status(meeting, settings),
        FleetCommand::Route(arguments) => report::route(arguments, settings),
        FleetCommand::Why(arguments) => report::why(arguments, settings),
        FleetCommand::Copies { meeting, copies } => operators::copies(meeting, copies, settings),
        FleetCommand::Drain(arguments) => operators::drain(arguments, settings),
        FleetCommand::Pause(arguments) => operators::pause(arguments, settings),
    }
}

/// Opens the `FleetStore`: the objects in the store through which workers and planners coordinate.
fn open_fleet(meeting: &Meeting, settings: &Settings) -> CommandResult<FleetStore> {
    Ok(FleetStore::new(&open_fleet_store(meeting, settings)?))
}
