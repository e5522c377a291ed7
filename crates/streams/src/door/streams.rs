//! Changes that create, configure or remove a named stream.

use std::future::ready;

use futures_util::FutureExt;

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::site::settings::Setting;
use crate::stream::Stream;
use crate::stream::settings::Consent;

/// Creates a stream with these settings, unless it exists.
#[derive(Clone, Debug, Default)]
pub struct Make(pub Vec<Setting>);

/// Updates settings atomically. The response is an upper limit for the number of rows that the new settings delete.
#[derive(Clone, Debug)]
pub struct Set(pub Vec<Setting>, pub Consent);

/// Removes a stream with its log and its table. If the store fails midway, the stream is gone, and its files are
/// deleted later.
#[derive(Clone, Copy, Debug)]
pub struct Remove;

/// Like [`Remove`], but only if the stream has this id. So a retry cannot remove a new stream of the same name.
#[derive(Clone, Debug)]
pub struct RemoveOnly(pub Option<String>);

impl Change for Make {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { makes_stream: true, ..Needs::default() }
    }

    fn first_settings(&self) -> &[Setting] {
        &self.0
    }

    fn begin(self, _: Pass) -> impl Future<Output = Result<Answer<()>, Error>> + Send {
        // The write path has already created the stream.
        ready(Ok(ready(Ok(())).boxed()))
    }
}

impl Change for Set {
    type Done = u64;

    fn needs(&self) -> Needs {
        Needs { asks_store: true, ..Needs::default() }
    }

    fn check(&self, _: Option<&Stream>) -> Result<(), Error> {
        let count = |name| self.0.iter().filter(|setting| setting.name() == name).count();
        if let Some(duplicate) = Setting::NAMES.into_iter().find(|name| count(*name) > 1) {
            return Err(Error::Invalid(format!(
                "{duplicate} is given twice: several bounds are separated by commas"
            )));
        }
        if self.0.is_empty() {
            return Err(Error::Invalid(format!(
                "no setting is given: a stream has {}",
                Setting::NAMES.join(", ")
            )));
        }
        Ok(())
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        let Set(settings, consent) = self;
        permit.in_thread(move |stream| stream.set(&settings, consent))
    }
}

impl Change for Remove {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { asks_store: true, removes_stream: true, ..Needs::default() }
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        ready(Ok(async move { permit.streams.remove(permit.stream()?.clone()).await }.boxed()))
    }
}

impl Change for RemoveOnly {
    type Done = ();

    fn needs(&self) -> Needs {
        Remove.needs()
    }

    fn check(&self, stream: Option<&Stream>) -> Result<(), Error> {
        if let Some(stream) = stream
            && stream.about()?.id != self.0
        {
            return Err(Error::NoStream(format!(
                "there is no stream {} with this id: it is another one by now",
                stream.name()
            )));
        }
        Ok(())
    }

    fn begin(self, permit: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        Remove.begin(permit)
    }
}
