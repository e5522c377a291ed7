//! Spares the task of a connection needless polls, and needless ways through the scheduler.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The most polls in a row. A future that wakes itself more often does wish to yield.
const POLLS_MAX: usize = 3;

const IS_POLLED: u8 = 1;
const IS_WOKEN: u8 = 2;

/// Notes the wakes of one future, and passes them on to its task. Those during a poll are left to that poll.
struct Filter {
    task: Waker,
    state: AtomicU8,
}

impl Wake for Filter {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(IS_WOKEN, Ordering::AcqRel) & IS_POLLED == 0 {
            self.task.wake_by_ref();
        }
    }
}

/// Runs a future, and polls it again at once if it has woken itself.
///
/// Hyper passes the body of a request through a channel whose two ends are in one task, so each body wakes the task
/// that is running. Tokio takes that for a wish to yield: it puts the task at the end of its queue, and wakes another
/// thread to take it.
pub(crate) fn at_each_wake<F: Future>(future: Pin<&mut F>) -> impl Future<Output = F::Output> + Unpin {
    filtered(future, true)
}

/// Runs a future, and polls it only for its own wakes, and not for those of other futures in its task.
pub(crate) fn at_own_wakes<F: Future>(future: Pin<&mut F>) -> impl Future<Output = F::Output> + Unpin {
    filtered(future, false)
}

fn filtered<F: Future>(mut future: Pin<&mut F>, takes_all: bool) -> impl Future<Output = F::Output> + Unpin {
    let mut known: Option<(Arc<Filter>, Waker)> = None;
    poll_fn(move |task| {
        known.take_if(|(filter, _)| !filter.task.will_wake(task.waker()));
        let (filter, waker) = known.get_or_insert_with(|| {
            let filter = Arc::new(Filter { task: task.waker().clone(), state: AtomicU8::new(IS_WOKEN) });
            (Arc::clone(&filter), Waker::from(filter))
        });
        if !takes_all && filter.state.load(Ordering::Acquire) & IS_WOKEN == 0 {
            return Poll::Pending;
        }
        for _ in 0..POLLS_MAX {
            filter.state.swap(IS_POLLED, Ordering::AcqRel);
            let polled = future.as_mut().poll(&mut Context::from_waker(waker));
            if filter.state.swap(0, Ordering::AcqRel) & IS_WOKEN == 0 || polled.is_ready() {
                return polled;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::pin::pin;

    use super::*;

    /// Counts how often it was woken.
    #[derive(Default)]
    struct Task(AtomicU8);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_a_future_that_keeps_waking_itself_goes_back_to_the_scheduler() {
        for (own_wakes, expected) in
            [(0, (1, 0)), (POLLS_MAX - 1, (POLLS_MAX, 0)), (usize::MAX, (POLLS_MAX, 1))]
        {
            let (polls, task) = (Cell::new(0), Arc::new(Task::default()));
            let future = pin!(poll_fn(|context| {
                if polls.replace(polls.get() + 1) < own_wakes {
                    context.waker().wake_by_ref();
                }
                Poll::<()>::Pending
            }));
            let waker = Waker::from(Arc::clone(&task));
            assert!(pin!(at_each_wake(future)).poll(&mut Context::from_waker(&waker)).is_pending());
            assert_eq!((polls.get(), task.0.load(Ordering::Relaxed)), expected, "{own_wakes} wakes");
        }
    }

    #[test]
    fn a_wake_after_the_poll_reaches_the_task_that_has_polled_last() {
        let kept = RefCell::new(Waker::noop().clone());
        let future = pin!(poll_fn(|context| {
            kept.replace(context.waker().clone());
            Poll::<()>::Pending
        }));
        let (mut future, tasks) = (pin!(at_each_wake(future)), [(); 2].map(|()| Arc::new(Task::default())));
        for task in &tasks {
            let waker = Waker::from(Arc::clone(task));
            assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
        kept.borrow().wake_by_ref();
        assert_eq!(tasks.map(|task| task.0.load(Ordering::Relaxed)), [0, 1]);
    }

    #[test]
    fn the_wakes_of_others_reach_only_a_future_that_takes_all() {
        for (takes_all, expected) in [(true, [1, 2, 3]), (false, [1, 1, 2])] {
            let (polls, kept) = (Cell::new(0), RefCell::new(Waker::noop().clone()));
            let future = pin!(poll_fn(|context| {
                polls.set(polls.get() + 1);
                kept.replace(context.waker().clone());
                Poll::<()>::Pending
            }));
            let (mut future, waker) =
                (pin!(filtered(future, takes_all)), Waker::from(Arc::new(Task::default())));
            let found = [false, false, true].map(|is_own| {
                is_own.then(|| kept.borrow().wake_by_ref());
                assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
                polls.get()
            });
            assert_eq!(found, expected);
        }
    }
}
