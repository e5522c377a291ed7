//! `CommittedPositions`: the consumer positions as of the last completed round of the group commit. The log's writer
//! (`Store`) has them too, but is unavailable during each fsync. Callers read this copy instead of waiting for it.
//!
//! The copy is updated from *controls*, the metadata entries that are written together with records.

use crate::control::{Control, LogState};

/// A copy of the store's positions, and of the timelines that they refer to.
#[derive(Debug, Default)]
pub(crate) struct CommittedPositions {
    /// Only `positions` and `timelines` are set.
    pub(crate) state: LogState,
    /// The controls of the round in progress that move a position or begin a timeline (a fork).
    written_controls: Vec<Control>,
}

impl CommittedPositions {
    pub(crate) fn of(state: &LogState) -> CommittedPositions {
        let positions = state.positions.clone();
        let timelines = state.timelines.clone();
        CommittedPositions {
            state: LogState { positions, timelines, ..LogState::default() },
            written_controls: Vec::new(),
        }
    }

    /// Buffers the controls of a written batch. [`CommittedPositions::end_round`] applies them.
    pub(crate) fn note_written(&mut self, controls: Vec<Control>) {
        let affects_positions =
            |control: &Control| matches!(control, Control::Position { .. } | Control::Fork(_));
        self.written_controls.extend(controls.into_iter().filter(affects_positions));
    }

    /// Applies the controls that the round has written.
    pub(crate) fn end_round(&mut self) {
        for control in self.written_controls.drain(..) {
            self.state.apply(&control);
        }
    }
}
