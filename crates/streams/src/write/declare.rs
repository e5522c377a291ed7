//! The change that declares the types of new columns.

use sealer::{Declared, Pin};

use crate::error::{Completion, Error};
use crate::write::{Change, Preconditions, WritePermit};

/// Pins the columns that do not exist yet, and creates the stream if necessary. Existing columns and pins stay, and no
/// rows are rewritten. The response has the state of each column before the change.
#[derive(Clone, Debug)]
pub struct DeclareColumns {
    /// The columns with their types.
    pub pins: Vec<Pin>,
    /// Only report the states, and change nothing.
    pub is_dry_run: bool,
}

impl Change for DeclareColumns {
    type Response = Vec<Declared>;

    fn preconditions(&self) -> Preconditions {
        Preconditions { creates_stream: !self.is_dry_run, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.declare_columns(&self.pins, !self.is_dry_run))
    }
}
