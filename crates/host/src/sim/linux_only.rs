//! Skips the tests that need Linux.

/// Ends a test on the portable path, and prints what it needs from Linux.
#[macro_export]
macro_rules! needs_linux {
    ($what:literal) => {
        if $crate::is_portable() {
            return eprintln!("SKIPPED: only Linux has {}", $what);
        }
    };
}
