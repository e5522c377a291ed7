//! The changes that take records out of a log.

use crate::door::{Change, Needs, Pass};
use crate::error::{Answer, Error};
use crate::log::group_name::expect_no_topic;
use crate::log::keep::Keep;
use crate::log::trim::{Trim, Trimmed, Truncate, trim, truncate};

/// Replaces the rules for what a log keeps, and applies them. They count until the program ends, or the settings change.
#[derive(Clone, Debug)]
pub struct KeepForNow(pub Vec<Keep>);

impl Change for Trim {
    type Done = Trimmed;

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| trim(&stream.writer_to_trim()?, &self))
    }
}

impl Change for Truncate {
    type Done = Trimmed;

    fn needs(&self) -> Needs {
        Needs { rolls_back: true, ..Needs::default() }
    }

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(move |stream| {
            let writer = stream.log().writer()?;
            if stream.named().is_some() && !self.force {
                expect_no_topic(writer.reader())?;
            }
            let trimmed = truncate(&writer, self)?;
            stream.log().note_rollback(&writer)?;
            Ok(trimmed)
        })
    }
}

impl Change for KeepForNow {
    type Done = ();

    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send {
        pass.in_thread(|stream| stream.keep_for_now(self.0))
    }
}
