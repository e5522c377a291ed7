//! Runs blocking work, such as store requests, on a limited number of scoped threads.

use std::sync::Mutex;

use host::locked;

use crate::error::Error;

/// Maps `items` on at most `threads` threads, including the calling one. Returns the results in the order of the items.
/// After an error, no further item is started.
pub(crate) fn parallel_map<T: Sync, U: Send>(
    threads: usize,
    items: &[T],
    work: impl Fn(&T) -> Result<U, Error> + Sync,
) -> Result<Vec<U>, Error> {
    let queue = Mutex::new(items.iter().enumerate());
    let next_item = || locked(&queue).next();
    let worker = || {
        let mut outputs = Vec::new();
        while let Some((index, item)) = next_item() {
            match work(item) {
                Ok(output) => outputs.push((index, output)),
                Err(error) => {
                    // Drain the queue, so that the other workers stop too.
                    locked(&queue).by_ref().for_each(drop);
                    return Err(error);
                }
            }
        }
        Ok(outputs)
    };

    let worker_results = std::thread::scope(|scope| {
        let spawned: Vec<_> = (1..threads.min(items.len()))
            .filter_map(|_| std::thread::Builder::new().spawn_scoped(scope, worker).ok())
            .collect();
        let mut results = vec![worker()];
        for thread in spawned {
            results.push(thread.join().unwrap_or(Err(Error::Interrupted)));
        }
        results
    });

    let mut outputs = Vec::new();
    for result in worker_results {
        outputs.extend(result?);
    }
    outputs.sort_unstable_by_key(|(index, _)| *index);
    Ok(outputs.into_iter().map(|(_, output)| output).collect())
}
