//! Atomics. They are real ones in any case, so that types have the same size in tests. The scheduler runs one thread at
//! a time, and only needs its chance to choose another before each operation.

use std::sync::atomic as real;
pub use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use crate::IS_SCHEDULED;

/// Defines an atomic, with those of its methods that take a value and return the previous one.
macro_rules! atomic {
    ($name:ident, $value:ty $(, $change:ident)*) => {
        #[derive(Debug, Default)]
        pub struct $name(real::$name);

        impl $name {
            pub fn new(value: $value) -> $name {
                $name(real::$name::new(value))
            }

            pub fn load(&self, order: Ordering) -> $value {
                let_others_run();
                self.0.load(order)
            }

            pub fn store(&self, value: $value, order: Ordering) {
                let_others_run();
                self.0.store(value, order);
            }

            $(pub fn $change(&self, value: $value, order: Ordering) -> $value {
                let_others_run();
                self.0.$change(value, order)
            })*
        }
    };
}

atomic!(AtomicBool, bool, swap);
atomic!(AtomicU32, u32);
atomic!(AtomicUsize, usize, fetch_add, fetch_sub);

/// The scheduler's `sleep` takes no time. Its `yield_now` would also make it prefer the other threads.
fn let_others_run() {
    if IS_SCHEDULED.get() {
        shuttle::thread::sleep(Duration::ZERO);
    }
}
