//! The metrics of the budget of memory.

use std::fmt;

use budget::{Budget, Room};

use crate::server::http::metrics::{BYTES, Writer, gauge};

pub(super) fn write(budget: &Budget, writer: &mut Writer<'_>) -> fmt::Result {
    writer.write(&[(
        "memory_budget",
        "The memory that the daemon may take, as `--memory` says",
        BYTES,
        &gauge(budget.bytes),
    )])?;
    let each =
        |value: fn(&Room) -> usize| budget.rooms().map(|(name, room)| (name, value(room) as u64)).into_iter();
    writer.gauges(("memory_room", "The part of the budget for one use", BYTES), "use", each(Room::bytes))?;
    writer.gauges(
        ("memory_reserved", "What is reserved of that part", BYTES),
        "use",
        each(Room::reserved_bytes),
    )?;
    writer.gauges(
        ("memory_waiting", "Requests and jobs that wait for memory", None),
        "use",
        each(Room::waiting),
    )
}
