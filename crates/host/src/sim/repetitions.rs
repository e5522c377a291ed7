//! How often a test repeats itself, with other seeds or for more steps.

/// Returns `short` in the gates, and `whole` if `LOGHOLD_PROVE` is set, as `cargo xtask prove` does.
///
/// The short case still has to meet each kind of fault, and the whole one has to be in a part of `prove`.
pub fn repetitions<T>(short: T, whole: T) -> T {
    if std::env::var_os("LOGHOLD_PROVE").is_some() { whole } else { short }
}
