//! Does work that waits for a store in several threads.

use std::sync::Mutex;

use host::locked;

use crate::error::Error;

/// Works on all items in at most so many threads, of which one is the caller's. Returns the results in the order of the items.
/// After a failure no further item is begun.
pub(crate) fn map_in<T: Sync, U: Send>(
    threads: usize,
    all: &[T],
    work: impl Fn(&T) -> Result<U, Error> + Sync,
) -> Result<Vec<U>, Error> {
    let left = Mutex::new(all.iter().enumerate());
    let take_turns = || {
        let turns = std::iter::from_fn(|| locked(&left).next());
        let done: Result<Vec<(usize, U)>, Error> =
            turns.map(|(place, item)| Ok((place, work(item)?))).collect();
        done.inspect_err(|_| locked(&left).by_ref().for_each(drop))
    };
    let mut done = std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads.min(all.len()))
            .filter_map(|_| std::thread::Builder::new().spawn_scoped(scope, take_turns).ok())
            .collect();
        let own = take_turns();
        let others: Vec<_> =
            others.into_iter().map(|thread| thread.join().unwrap_or(Err(Error::Interrupted))).collect();
        [own].into_iter().chain(others).collect::<Result<Vec<_>, _>>()
    })?
    .into_iter()
    .flatten()
    .collect::<Vec<_>>();
    done.sort_unstable_by_key(|(place, _)| *place);
    Ok(done.into_iter().map(|(_, result)| result).collect())
}
