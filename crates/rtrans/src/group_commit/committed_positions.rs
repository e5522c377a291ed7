//! `CommittedPositions`: the consumer positions as of the last completed round. The store has them too, but is
//! unavailable during each fsync.

use crate::control::{Control, LogState};

/// A copy of the store's positions, and of the timelines that they refer to.
#[derive(Debug, Default)]
pub(crate) struct CommittedPositions {
    /// Only `positions` and `timelines` are set.
    pub(crate) state: LogState,
    /// The position and fork controls that the round in progress has written.
    written: Vec<Control>,
}

impl CommittedPositions {
    pub(crate) fn of(state: &LogState) -> CommittedPositions {
        let positions = state.positions.clone();
        let timelines = state.timelines.clone();
        CommittedPositions {
            state: LogState { positions, timelines, ..LogState::default() },
            written: Vec::new(),
        }
    }

    /// Buffers the controls of a written batch. [`CommittedPositions::end_round`] applies them.
    pub(crate) fn note_written(&mut self, controls: Vec<Control>) {
        let counts = |control: &Control| matches!(control, Control::Position { .. } | Control::Fork(_));
        self.written.extend(controls.into_iter().filter(counts));
    }

    pub(crate) fn end_round(&mut self) {
        for control in self.written.drain(..) {
            self.state.apply(&control);
        }
    }
}
