//! How often a test repeats itself, with other seeds or for more steps.

/// Returns `short` in the ordinary test suite, and `full` if `LOGHOLD_PROVE` is set, as `cargo xtask prove` does.
///
/// The short run must still reach each kind of injected fault, and a part of `prove` must include the full run.
pub fn repetitions<T>(short: T, full: T) -> T {
    if std::env::var_os("LOGHOLD_PROVE").is_some() { full } else { short }
}
