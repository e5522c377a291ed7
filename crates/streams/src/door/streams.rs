//! The changes of a named stream as a whole.

use std::future::ready;

use futures_util::FutureExt;

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::site::settings::Setting;
use crate::stream::Stream;
use crate::stream::settings::Consent;

/// Makes a stream with these settings, unless there is one of this name.
#[derive(Clone, Debug, Default)]
pub struct Make(pub Vec<Setting>);

/// Stores all of some settings or none. The answer says how many rows they remove at the most.
#[derive(Clone, Debug)]
pub struct Set(pub Vec<Setting>, pub Consent);

/// Removes a stream with its log and its table. If the store fails halfway, the stream is gone, and its files go later.
#[derive(Clone, Copy, Debug)]
pub struct Remove;

/// Like [`Remove`], for the stream with this id alone. So a repetition cannot reach the next stream of the same name.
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
        if let Some(twice) = Setting::NAMES.into_iter().find(|name| count(*name) > 1) {
            return Err(Error::Invalid(format!(
                "{twice} is given twice: several bounds are separated by commas"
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

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| stream.set(&self.0, self.1))
    }
}

impl Change for Remove {
    type Done = ();

    fn needs(&self) -> Needs {
        Needs { asks_store: true, removes_stream: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        ready(Ok(async move { pass.streams.remove(pass.stream()?.clone()).await }.boxed()))
    }
}

impl Change for RemoveOnly {
    type Done = ();

    fn needs(&self) -> Needs {
        Remove.needs()
    }

    fn check(&self, stream: Option<&Stream>) -> Result<(), Error> {
        match stream {
            Some(other) if other.about()?.id != self.0 => Err(Error::NoStream(format!(
                "there is no stream {} with this id: it is another one by now",
                other.name()
            ))),
            _ => Ok(()),
        }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        Remove.begin(pass)
    }
}
