//! The changes that look up, declare and widen columns.

use sealer::Pin;

use crate::error::{Completion, Error};
use crate::stream::declaring::{DeclaredColumn, FoundColumns, LookUpColumns};
use crate::write::{Change, Preconditions, WritePermit};

/// Pins the columns that do not exist yet, and creates the stream if necessary. Existing columns and a person's pins stay,
/// and no rows are rewritten. The response has the state of each column before the change.
#[derive(Clone, Debug)]
pub struct DeclareColumns(pub Vec<Pin>);

/// Declares the columns of a schema before its first record is appended. Unlike [`DeclareColumns`], it promotes a column that
/// has another type, unless a person has chosen that. The response comes when the table is rewritten for that.
#[derive(Clone, Debug)]
pub struct DeclareSchema {
    /// Identifies the schema for [`NamedStream::has_schema`](crate::NamedStream::has_schema).
    pub digest: String,
    /// Its columns, as guesses.
    pub columns: Vec<Pin>,
}

/// Gives a column whose type no person has chosen a wider one, and returns when all its rows are rewritten.
#[derive(Clone, Debug)]
pub struct WidenColumn(pub Pin);

impl Change for DeclareColumns {
    type Response = Vec<DeclaredColumn>;

    fn preconditions(&self) -> Preconditions {
        Preconditions { creates_stream: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.declare_columns(&self.0, None))
    }
}

impl Change for DeclareSchema {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.declare_columns(&self.columns, Some(&self.digest)).map(drop))
    }
}

impl Change for LookUpColumns {
    type Response = FoundColumns;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.look_up_columns(self))
    }
}

impl Change for WidenColumn {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.widen_column(&self.0))
    }
}
