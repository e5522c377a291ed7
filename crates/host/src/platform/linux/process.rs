//! Linux's calls for processes, threads and sockets.

use std::io;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Pid;
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};

use crate::platform::ProcessCalls;
use crate::platform::linux::Linux;

impl ProcessCalls for Linux {
    fn own_program(&self) -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into())
    }

    fn proc_path(&self, relative: &str) -> Option<PathBuf> {
        Some(Path::new("/proc").join(relative))
    }

    fn pid_scope(&self) -> Option<String> {
        let namespace = self.proc_path("self/ns/pid")?.read_link().ok()?;
        let boot = self.read_proc("sys/kernel/random/boot_id")?;
        Some(format!("{} {}", namespace.display(), boot.trim_end()))
    }

    fn allowed_cores(&self) -> Vec<usize> {
        let allowed = sched_getaffinity(None).unwrap_or_default();
        (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect()
    }

    fn thread_id(&self) -> Option<Pid> {
        Some(gettid())
    }

    fn set_cores(&self, thread: Pid, cores: &[usize]) {
        let mut mask = CpuSet::new();
        for core in cores {
            mask.set(*core);
        }
        let _best_effort = sched_setaffinity(Some(thread), &mask);
    }

    fn named_socket(&self, name: &str) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }

    fn is_closed_by_peer(&self, socket: BorrowedFd<'_>) -> bool {
        let mut polled = [PollFd::new(&socket, PollFlags::RDHUP)];
        poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }
}
