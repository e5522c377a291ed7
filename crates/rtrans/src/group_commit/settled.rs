//! `Settled`: the positions of consumers after the last round. The store has them too, but is away during each sync.

use crate::control::{Control, LogState};

/// A copy of the store's positions, and of the timelines that they refer to.
#[derive(Debug, Default)]
pub(crate) struct Settled {
    /// All its other fields are empty.
    pub(crate) state: LogState,
    /// What the round under way has written of them.
    written: Vec<Control>,
}

impl Settled {
    pub(crate) fn of(state: &LogState) -> Settled {
        let positions = state.positions.clone();
        let timelines = state.timelines.clone();
        Settled { state: LogState { positions, timelines, ..LogState::default() }, written: Vec::new() }
    }

    /// Notes the controls of a batch that was written. They count from [`Settled::end_round`] on.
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
