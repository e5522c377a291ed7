//! Changes that create, configure or remove a named stream.

use std::future::ready;

use futures_util::FutureExt;

use crate::error::{Completion, Error, NoStream};
use crate::metadata::settings::Setting;
use crate::stream::Stream;
use crate::stream::settings::Confirmation;
use crate::write::{Change, Preconditions, WritePermit};

/// Creates a stream with these settings, unless it exists.
#[derive(Clone, Debug, Default)]
pub struct Create(pub Vec<Setting>);

/// Updates settings atomically. The response is an upper limit for the number of rows that the new settings delete.
#[derive(Clone, Debug)]
pub struct UpdateSettings(pub Vec<Setting>, pub Confirmation);

/// Removes a stream with its log and its table. If the store fails midway, the stream is gone, and its files are
/// deleted later.
#[derive(Clone, Copy, Debug)]
pub struct Remove;

/// Like [`Remove`], but only if the stream has this id. So a retry cannot remove a new stream of the same name.
#[derive(Clone, Debug)]
pub struct RemoveById(pub Option<String>);

impl Change for Create {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Preconditions { creates_stream: true, ..Preconditions::default() }
    }

    fn initial_settings(&self) -> &[Setting] {
        &self.0
    }

    fn begin(self, _: WritePermit) -> impl Future<Output = Result<Completion<()>, Error>> + Send {
        // Nothing is left to do: admission creates a missing stream before it calls `begin`.
        ready(Ok(ready(Ok(())).boxed()))
    }
}

impl Change for UpdateSettings {
    type Response = u64;

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, ..Preconditions::default() }
    }

    fn validate(&self, _: Option<&Stream>) -> Result<(), Error> {
        let count = |name| self.0.iter().filter(|setting| setting.name() == name).count();
        if let Some(duplicate) = Setting::NAMES.into_iter().find(|name| count(*name) > 1) {
            return Err(Error::Invalid(format!(
                "{duplicate} is given twice: separate several limits with commas"
            )));
        }
        if self.0.is_empty() {
            return Err(Error::Invalid(format!(
                "no setting was given: the settings are {}",
                Setting::NAMES.join(", ")
            )));
        }
        Ok(())
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        let UpdateSettings(settings, confirmation) = self;
        permit.run_on_named(move |stream| stream.update_settings(&settings, confirmation))
    }
}

impl Change for Remove {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Preconditions { writes_to_store: true, removes_stream: true, ..Preconditions::default() }
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        ready(Ok(async move { permit.streams.remove(permit.stream()?.to_named()?).await }.boxed()))
    }
}

impl Change for RemoveById {
    type Response = ();

    fn preconditions(&self) -> Preconditions {
        Remove.preconditions()
    }

    fn validate(&self, stream: Option<&Stream>) -> Result<(), Error> {
        if let Some(stream) = stream
            && stream.to_named()?.info().id != self.0
        {
            return Err(NoStream::Recreated(stream.name().to_owned()).into());
        }
        Ok(())
    }

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        Remove.begin(permit)
    }
}
