//! The one door by which a change reaches the streams, whatever protocol has brought it.
//!
//! The door makes every check before anything is written, and only it can make the [`Pass`] that a change needs to begin. Every
//! answer leaves through it too, and waits there for the bucket if the daemon has promised that.

mod append;
pub(crate) mod consumers;
pub(crate) mod log;
pub(crate) mod streams;
pub(crate) mod tables;

use std::sync::Arc;

use futures_util::FutureExt;

use crate::error::{Answer, Error, blocking};
use crate::registry::Streams;
use crate::site::claim::Tenure;
use crate::site::journal::Journal;
use crate::site::name::table_of;
use crate::site::settings::Setting;
use crate::stream::Stream;

/// Something that a caller wants done to a stream.
pub trait Change: Send + Sized + 'static {
    /// What the caller hears when it is done.
    type Done: Send + 'static;

    /// Returns what the door has to see to.
    fn needs(&self) -> Needs {
        Needs::default()
    }

    /// Makes the checks of this kind of change, and waits for nothing. `None` stands for a stream that would be made.
    ///
    /// # Errors
    /// Says why the change is refused.
    fn check(&self, _: Option<&Stream>) -> Result<(), Error> {
        Ok(())
    }

    /// Returns the settings of the stream that is made for it.
    fn first_settings(&self) -> &[Setting] {
        &[]
    }

    /// Returns the last record that it has added, if it has done nothing else. Its answer then waits only for that record.
    fn last_record(_: &Self::Done) -> Option<u64> {
        None
    }

    /// Begins the change. One that is begun later comes after it, if their order matters.
    fn begin(self, pass: Pass) -> impl Future<Output = Result<Answer<Self::Done>, Error>> + Send;
}

/// What a change is for.
#[derive(Clone, Copy, Debug)]
pub enum To<'a> {
    /// The stream with this name.
    Name(&'a str),
    /// A stream that the caller has already.
    Stream(&'a Stream),
    /// All named streams.
    All,
}

/// What the door has to see to for a change.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "a change may need any of them")]
pub struct Needs {
    /// Its stream is made if there is none.
    makes_stream: bool,
    /// The bytes that it adds to a log.
    room: Option<usize>,
    /// It writes to the store, so the store is asked who has the namespace. For other changes its last answer counts.
    asks_store: bool,
    /// It removes its stream. So it is also for one that a later stream has superseded, and works on a full disk.
    removes_stream: bool,
    /// It may be sent again, and is known by its key then.
    has_key: bool,
    /// It takes records back that readers may have seen.
    rolls_back: bool,
}

/// The permission for one change.
#[derive(Debug)]
pub struct Pass {
    streams: Streams,
    stream: Option<Stream>,
}

impl Streams {
    /// Makes a change, and returns when it is done.
    ///
    /// # Errors
    /// [`Error::Claimed`] after a take-over; [`Error::Later`] if the disk is nearly full; [`Error::NoStream`],
    /// [`Error::NameTaken`], [`Error::TooManyStreams`], and those of the change.
    pub async fn change<C: Change>(&self, to: To<'_>, change: C) -> Result<C::Done, Error> {
        self.begin(to, change).await?.await
    }

    /// Like [`Streams::change`], and drops `held` as soon as the disk has the change. So a caller's memory or thread is free
    /// while the answer waits for the bucket.
    ///
    /// # Errors
    /// Those of [`Streams::change`].
    pub async fn change_holding<C: Change>(
        &self,
        to: To<'_>,
        change: C,
        held: impl Send,
    ) -> Result<C::Done, Error> {
        self.begin_holding(to, change, held).await?.await
    }

    /// Like [`Streams::change`], but returns as soon as the change has its place. So the appends of one caller stay in order, and
    /// share their syncs. The future that it returns has the outcome, and has to be awaited.
    ///
    /// # Errors
    /// Those of [`Streams::change`].
    pub async fn begin<C: Change>(
        &self,
        to: To<'_>,
        change: C,
    ) -> Result<impl Future<Output = Result<C::Done, Error>> + use<C>, Error> {
        self.begin_holding(to, change, ()).await
    }

    async fn begin_holding<C: Change, H: Send>(
        &self,
        to: To<'_>,
        change: C,
        held: H,
    ) -> Result<impl Future<Output = Result<C::Done, Error>> + use<C, H>, Error> {
        let needs = change.needs();
        let stream = match (self.admit(to, needs, |stream| change.check(stream)), to) {
            (Ok(None), To::Name(name)) => {
                Some(Box::pin(self.make_for(name, needs, change.first_settings().to_vec())).await?)
            }
            // Whoever repeats a removal takes this answer for its success.
            (Err(gone @ Error::NoStream(_)), To::Name(name)) if needs.removes_stream => {
                Box::pin(self.confirm(&table_of(name), || false)).await?;
                return Err(gone);
            }
            (stream, _) => {
                let stream = stream?;
                self.ask_store(stream.as_ref(), needs).await?;
                stream
            }
        };
        let turn = match stream.as_ref().filter(|_| needs.has_key) {
            Some(stream) => stream.log().admit_keyed().await?,
            None => None,
        };
        let (streams, answer) =
            (self.clone(), change.begin(Pass { streams: self.clone(), stream: stream.clone() }).await?);
        Ok(async move {
            let outcome = answer.await;
            drop(held);
            // Other streams may have taken its place meanwhile, and its log has taken its handles again.
            if let Some(stream) = &stream {
                streams.note_change(stream, needs.room.unwrap_or(0));
            }
            if let Some(table) = streams.tell_journal(stream.as_ref(), needs)
                && matches!(
                    outcome,
                    Ok(_)
                        | Err(Error::NoConsumer(_)
                            | Error::KeyReused
                            | Error::Log(rtrans::Error::Conflict { .. }))
                )
            {
                let last = stream.as_ref().zip(outcome.as_ref().ok().and_then(C::last_record));
                Box::pin(
                    streams.confirm(table, || last.is_some_and(|(stream, last)| stream.log().is_shown(last))),
                )
                .await?;
            }
            drop(turn);
            outcome
        })
    }

    /// Notes a change for the journal. Returns its table if the answer has to wait for the bucket.
    fn tell_journal<'s>(&self, stream: Option<&'s Stream>, needs: Needs) -> Option<&'s str> {
        let site = self.open_site().ok()?;
        let (journal, table) =
            (site.journal.as_ref()?, stream.map_or(Some(""), |stream| Some(&stream.named()?.table))?);
        if needs.room.is_none() {
            site.dir.touch(table);
        }
        journal.note(needs.room.unwrap_or(0));
        journal.holds_answers().then_some(table)
    }

    /// Waits for the bucket, if the daemon has promised that.
    async fn confirm(&self, table: &str, is_there: impl Fn() -> bool) -> Result<(), Error> {
        match self
            .open_site()
            .ok()
            .and_then(|site| site.journal.as_ref())
            .filter(|journal| journal.holds_answers())
        {
            Some(journal) => journal.confirm(table, is_there).await,
            None => Ok(()),
        }
    }

    /// Makes the checks that wait for nothing. Returns the stream, if there is one yet.
    fn admit(
        &self,
        to: To<'_>,
        needs: Needs,
        check: impl Fn(Option<&Stream>) -> Result<(), Error>,
    ) -> Result<Option<Stream>, Error> {
        if let To::Stream(log) = to
            && log.named().is_none()
        {
            return check(Some(log)).map(|()| Some(log.clone()));
        }
        let site = self.open_site()?;
        site.tenure.expect_not_lost()?;
        site.journal.iter().try_for_each(Journal::expect_taking)?;
        if needs.rolls_back && site.journal.iter().any(Journal::holds_answers) {
            return Err(Error::Invalid(
                "with --ack bucket no record is ever taken back: erase its row instead".to_owned(),
            ));
        }
        let stream = match to {
            To::Name(name) => match self.get(name) {
                Err(Error::NoStream(_)) if needs.makes_stream => None,
                found => Some(found?),
            },
            To::Stream(stream) => Some(stream.clone()),
            To::All => None,
        };
        if let Some(named) = stream.as_ref().and_then(Stream::named).filter(|_| !needs.removes_stream) {
            named.expect_not_superseded()?;
        }
        // A change that asks the store has no numbers.
        stream.iter().filter(|_| !needs.asks_store).try_for_each(Stream::expect_numbered)?;
        check(stream.as_ref())?;
        needs.room.map_or(Ok(()), |bytes| site.take_room(bytes)).map(|()| stream)
    }

    async fn make_for(&self, name: &str, needs: Needs, settings: Vec<Setting>) -> Result<Stream, Error> {
        self.ask_store(None, needs).await?;
        self.make(name, settings).await
    }

    async fn ask_store(&self, stream: Option<&Stream>, needs: Needs) -> Result<(), Error> {
        if !needs.asks_store || stream.is_some_and(|stream| stream.named().is_none()) {
            return Ok(());
        }
        let site = Arc::clone(self.open_site()?);
        let ask = if needs.removes_stream { Tenure::expect_unchallenged } else { Tenure::expect_own };
        Box::pin(blocking(move || ask(&site.tenure))).await
    }
}

impl Pass {
    fn stream(&self) -> Result<&Stream, Error> {
        self.stream.as_ref().ok_or_else(|| Error::Invalid("this change is for one stream".to_owned()))
    }

    /// Does the work of a change in a thread, unless its stream is removed.
    fn in_thread<T: Send + 'static>(
        self,
        work: impl FnOnce(&Stream) -> Result<T, Error> + Send + 'static,
    ) -> std::future::Ready<Result<Answer<T>, Error>> {
        std::future::ready(Ok(blocking(move || self.stream()?.unless_removed(work)).boxed()))
    }
}
