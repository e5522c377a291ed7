//! The settings of the C library's allocator.

/// Keeps glibc's allocator from holding on to memory that a long run has freed. A setting whose own variable is set,
/// such as `MALLOC_ARENA_MAX`, is left as it is.
///
/// Call this when a program starts, before it has threads.
pub fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let settings = [
            // An arena keeps most of what was freed in it, so work that moves from thread to thread leaves its memory
            // behind in every one. glibc would make eight for each core.
            ("MALLOC_ARENA_MAX", libc::M_ARENA_MAX, cores.try_into().unwrap_or(libc::c_int::MAX)),
            // Longer buffers, which hold whole files, go back to the system when they are freed. glibc would raise this
            // limit with each of them. Parts of downloads, which have 4 MiB, stay below it.
            ("MALLOC_MMAP_THRESHOLD_", libc::M_MMAP_THRESHOLD, (4 << 20) + (256 << 10)),
            // Once that limit is set, glibc would give back all but 128 KiB, and fault it in for the next buffer.
            ("MALLOC_TRIM_THRESHOLD_", libc::M_TRIM_THRESHOLD, 16 << 20),
        ];
        for (_, setting, value) in settings.into_iter().filter(|(name, ..)| std::env::var_os(name).is_none())
        {
            // SAFETY: the call takes two numbers, and changes a setting under the allocator's own lock.
            #[expect(unsafe_code, reason = "neither std nor rustix has this call")]
            let _keeps_default = unsafe { libc::mallopt(setting, value) };
        }
    }
}
