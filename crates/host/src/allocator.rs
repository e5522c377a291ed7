//! The arenas of the C library's allocator: the separate heaps among which it divides the threads.

/// Lets the threads share one arena for each core, unless `MALLOC_ARENA_MAX` names a number. glibc would make eight for
/// each. An arena keeps most of what was freed in it, so work that moves from thread to thread leaves its memory behind
/// in every one.
///
/// Call this when a program starts, before it has threads.
pub fn share_arenas() {
    #[cfg(target_env = "gnu")]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        // SAFETY: the call takes two numbers, and changes a setting under the allocator's own lock.
        #[expect(unsafe_code, reason = "neither std nor rustix has this call")]
        let _keeps_default =
            unsafe { libc::mallopt(libc::M_ARENA_MAX, cores.try_into().unwrap_or(libc::c_int::MAX)) };
    }
}
