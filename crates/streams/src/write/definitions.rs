//! The change that edits schemas and views.

use std::future::ready;

use futures_util::FutureExt;

use crate::error::{Completion, Error};
use crate::metadata::definitions::{DefinitionEdit, DefinitionMap};
use crate::task::blocking;
use crate::write::{Change, WritePermit};

/// Stores the edits that a function returns for the newest definitions, atomically, and responds with its other result.
/// The function may be called several times. The target is [`Target::All`](crate::Target::All).
#[derive(Debug)]
pub struct EditDefinitions<F>(pub F);

impl<T, F> Change for EditDefinitions<F>
where
    T: Send + 'static,
    F: Fn(&DefinitionMap) -> (T, Vec<DefinitionEdit>) + Send + 'static,
{
    type Response = T;

    fn begin(self, permit: WritePermit) -> impl Future<Output = Result<Completion<T>, Error>> + Send {
        ready(Ok(blocking(move || permit.streams.node()?.edit_definitions(self.0)).boxed()))
    }
}
