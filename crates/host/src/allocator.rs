//! Tuning of glibc's `malloc`.

/// Keeps glibc's allocator from retaining freed memory in a long-running process. A setting is left unchanged if its
/// environment variable, such as `MALLOC_ARENA_MAX`, is set.
///
/// Call this when a program starts, before it has threads.
pub fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let settings = [
            // An arena retains most of the memory freed in it, so work that moves between threads leaves memory
            // behind in every arena. glibc's default is eight arenas per core.
            ("MALLOC_ARENA_MAX", libc::M_ARENA_MAX, cores.try_into().unwrap_or(libc::c_int::MAX)),
            // Larger buffers, which hold whole files, return to the kernel when they are freed. By default, glibc
            // raises this threshold whenever it frees one. Download parts (4 MiB) stay below it.
            ("MALLOC_MMAP_THRESHOLD_", libc::M_MMAP_THRESHOLD, (4 << 20) + (256 << 10)),
            // With a fixed mmap threshold, glibc would trim the free heap to 128 KiB, and the next buffer would cause
            // page faults.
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

/// Returns the allocator's free pages to the system. Call it after work that has freed many small objects between others that
/// stay, because glibc by itself only shrinks the end of a heap.
pub fn release_free_memory() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: `malloc_trim` takes no pointers, and locks each heap itself.
        #[expect(unsafe_code, reason = "neither std nor rustix has this call")]
        let _has_released = unsafe { libc::malloc_trim(0) };
    }
}
