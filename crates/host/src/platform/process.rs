//! The calls for processes, threads and sockets that differ between operating systems.

use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::path::PathBuf;

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use rustix::process::Pid;

/// The result of [`process_calls`](crate::process_calls).
pub trait ProcessCalls {
    /// Returns a path of the running program. On Linux, it stays that program even if an upgrade replaces its file.
    fn own_program(&self) -> io::Result<PathBuf> {
        std::env::current_exe()
    }

    /// Returns the absolute form of a path in Linux's `/proc`.
    fn proc_path(&self, _relative: &str) -> Option<PathBuf> {
        None
    }

    /// Reads a file in Linux's `/proc`.
    #[expect(clippy::disallowed_methods, reason = "/proc is no part of a data directory")]
    fn read_proc(&self, relative: &str) -> Option<String> {
        std::fs::read_to_string(self.proc_path(relative)?).ok()
    }

    /// Identifies the machine or container in which this process's id is valid.
    fn pid_scope(&self) -> Option<String> {
        Some(rustix::system::uname().nodename().to_str().ok()?.to_owned())
    }

    /// Returns the CPU affinity of the calling thread. It is empty if it is unknown.
    fn allowed_cores(&self) -> Vec<usize> {
        Vec::new()
    }

    /// Returns the id of the calling thread, if threads have a CPU affinity.
    fn thread_id(&self) -> Option<Pid> {
        None
    }

    /// Sets the CPU affinity of a thread, if the system permits that and `cores` is not empty.
    fn set_cores(&self, _thread: Pid, _cores: &[usize]) {}

    /// Returns the address of a Unix socket that all users can find by its name, and that any of them could have bound. If
    /// it has a path, a stale socket may be there.
    fn named_socket(&self, name: &str) -> io::Result<SocketAddr> {
        SocketAddr::from_pathname(format!("/tmp/{name}"))
    }

    /// Returns whether the peer of a socket has closed its side. Only Linux can tell while unread bytes precede that.
    fn is_closed_by_peer(&self, socket: BorrowedFd<'_>) -> bool {
        let peeked = recv(socket, &mut [0_u8], RecvFlags::PEEK | RecvFlags::DONTWAIT);
        !matches!(peeked, Ok((1.., _)) | Err(Errno::AGAIN | Errno::INTR))
    }
}
