//! A waker filter that avoids polling a future when another future in the same task caused the wake-up.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// A waker that records that its future was woken, and then wakes the task.
struct WakeFilter {
    task: Waker,
    is_woken: AtomicBool,
}

impl Wake for WakeFilter {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

/// Wraps a future so that it is polled only after its own waker has fired, not for wake-ups of other futures in the
/// same task.
pub(crate) fn filter_wakes<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> + Unpin {
    let mut cached: Option<(Arc<WakeFilter>, Waker)> = None;
    poll_fn(move |cx| {
        cached.take_if(|(filter, _)| !filter.task.will_wake(cx.waker()));
        let (filter, waker) = cached.get_or_insert_with(|| {
            let filter = Arc::new(WakeFilter { task: cx.waker().clone(), is_woken: AtomicBool::new(true) });
            (Arc::clone(&filter), Waker::from(filter))
        });
        if !filter.is_woken.swap(false, Ordering::Acquire) {
            return Poll::Pending;
        }
        future.as_mut().poll(&mut Context::from_waker(waker))
    })
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::pin::pin;
    use std::sync::atomic::AtomicU8;

    use super::*;

    /// A test waker that counts its wake-ups.
    #[derive(Default)]
    struct Task(AtomicU8);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_wake_during_the_poll_is_not_lost() {
        let polls = Cell::new(0);
        let task = Arc::new(Task::default());
        let future = pin!(poll_fn(|context| {
            if polls.replace(polls.get() + 1) == 0 {
                context.waker().wake_by_ref();
            }
            Poll::<()>::Pending
        }));
        let mut future = pin!(filter_wakes(future));
        let waker = Waker::from(Arc::clone(&task));
        for _ in 0..3 {
            assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
        assert_eq!((polls.get(), task.0.load(Ordering::Relaxed)), (2, 1));
    }

    #[test]
    fn a_wake_after_the_poll_reaches_the_task_that_has_polled_last() {
        let saved_waker = RefCell::new(Waker::noop().clone());
        let future = pin!(poll_fn(|context| {
            saved_waker.replace(context.waker().clone());
            Poll::<()>::Pending
        }));
        let mut future = pin!(filter_wakes(future));
        let tasks = [Arc::new(Task::default()), Arc::new(Task::default())];
        for task in &tasks {
            let waker = Waker::from(Arc::clone(task));
            assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        }
        saved_waker.borrow().wake_by_ref();
        assert_eq!(tasks.map(|task| task.0.load(Ordering::Relaxed)), [0, 1]);
    }

    #[test]
    fn the_wakes_of_others_do_not_reach_the_future() {
        let polls = Cell::new(0);
        let saved_waker = RefCell::new(Waker::noop().clone());
        let future = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            saved_waker.replace(context.waker().clone());
            Poll::<()>::Pending
        }));
        let mut future = pin!(filter_wakes(future));
        let waker = Waker::from(Arc::new(Task::default()));
        let found = [false, false, true].map(|is_own| {
            if is_own {
                saved_waker.borrow().wake_by_ref();
            }
            assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            polls.get()
        });
        assert_eq!(found, [1, 1, 2]);
    }
}
