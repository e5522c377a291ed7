//! The limit on the size of the files that the process writes: `ulimit -f`.

use std::{mem, ptr};

use rustix::process::{Resource, getrlimit};

/// Returns the size limit for files that this process writes, if there is one.
pub fn file_bytes_max() -> Option<u64> {
    getrlimit(Resource::Fsize).current
}

/// Makes a write beyond [`file_bytes_max`] fail with an error. Otherwise SIGXFSZ silently kills the process.
///
/// Call this when a program starts. The signal is caught and not ignored, because the programs that this one
/// starts would inherit an ignored signal. If it is ignored already, it stays so.
pub fn survive_size_limit() {
    extern "C" fn do_nothing(_: libc::c_int) {}
    // SAFETY: zeros are a valid `sigaction`, and both calls only use that one, which outlives them. The handler
    // touches nothing, so it may run at any moment.
    #[expect(
        unsafe_code,
        reason = "neither std nor rustix can catch a signal, and tokio needs a runtime for it"
    )]
    unsafe {
        let mut action: libc::sigaction = mem::zeroed();
        if libc::sigaction(libc::SIGXFSZ, ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_DFL
        {
            action.sa_sigaction = do_nothing as *const () as libc::sighandler_t;
            action.sa_flags = libc::SA_RESTART;
            libc::sigaction(libc::SIGXFSZ, &raw const action, ptr::null_mut());
        }
    }
}
