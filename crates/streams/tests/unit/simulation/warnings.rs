//! Collects the warnings that a simulated server logs. Each test's thread has a list, which its runtime's threads share.

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, Once};

use host::locked;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

thread_local! {
    static LOGGED: RefCell<Arc<Mutex<Vec<Warning>>>> = RefCell::default();
}

#[derive(Debug, Default)]
pub(super) struct Warning {
    /// The name of a stream or of its table, or empty.
    subject: String,
    message: String,
}

impl Warning {
    pub(super) fn says(&self, words: &str) -> bool {
        self.message.contains(words)
    }

    /// Returns the records of a stream that the warning names as `records 3 to 5`.
    pub(super) fn records_of(&self, stream: &str) -> Option<RangeInclusive<u64>> {
        let (_, ids) = self.message.split_once("records ").filter(|_| self.subject.starts_with(stream))?;
        let [first, "to", last, ..] = ids.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(first.parse().ok()?..=last.parse().ok()?)
    }
}

impl Visit for Warning {
    fn record_str(&mut self, field: &Field, value: &str) {
        if matches!(field.name(), "stream" | "table") {
            value.clone_into(&mut self.subject);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        }
    }
}

struct Collector;

impl<S: Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() <= Level::WARN {
            let mut warning = Warning::default();
            event.record(&mut warning);
            println!("    warning: {} {}", warning.subject, warning.message);
            LOGGED.with_borrow(|logged| locked(logged).push(warning));
        }
    }
}

/// Returns the warnings of this thread since the last call. The first call starts the collection.
pub(super) fn take() -> Vec<Warning> {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(Collector)).unwrap();
    });
    LOGGED.with_borrow(|logged| std::mem::take(&mut *locked(logged)))
}

/// Returns a function that makes the thread which calls it share this thread's list.
pub(super) fn share() -> impl Fn() + Send + Sync {
    let logged = LOGGED.with_borrow(Arc::clone);
    move || LOGGED.set(Arc::clone(&logged))
}
