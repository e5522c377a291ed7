//! What `/proc` says about the server and its query engines.

use std::fs;
use std::path::PathBuf;

use rustix::process::Pid;

use super::TestServer;

/// Returns the server's live child processes.
pub(crate) fn engines(server: &TestServer) -> Vec<Pid> {
    let parent = server.process().pid().to_string();
    let entries = fs::read_dir(path("")).unwrap().flatten();
    let pids = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
    pids.filter(|pid| status(*pid, "PPid:").as_ref() == Some(&parent) && is_alive(*pid)).collect()
}

pub(crate) fn is_alive(pid: Pid) -> bool {
    // The first thread may be a zombie while the others still exit. The parent cannot see the end until they have.
    status(pid, "State:").is_some_and(|state| state != "Z")
        || status(pid, "Threads:").is_some_and(|count| count != "1")
}

pub(crate) fn peak_memory_bytes(pid: Pid) -> usize {
    status(pid, "VmHWM:").unwrap().parse::<usize>().unwrap() << 10
}

pub(crate) fn anonymous_memory_bytes(pid: Pid) -> usize {
    status(pid, "RssAnon:").unwrap().parse::<usize>().unwrap() << 10
}

/// Returns the kernel's limit for the heap of a process, if it has one.
pub(crate) fn memory_limit_bytes(pid: Pid) -> Option<u64> {
    let limits = fs::read_to_string(path(&format!("{pid}/limits"))).ok()?;
    limits
        .lines()
        .find_map(|line| line.strip_prefix("Max data size")?.split_whitespace().next()?.parse().ok())
}

pub(crate) fn open_files(pid: Pid) -> Vec<String> {
    let descriptors = fs::read_dir(path(&format!("{pid}/fd"))).unwrap().flatten();
    descriptors.filter_map(|entry| Some(fs::read_link(entry.path()).ok()?.display().to_string())).collect()
}

fn status(pid: Pid, field: &str) -> Option<String> {
    let status = fs::read_to_string(path(&format!("{pid}/status"))).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(field))?;
    value.split_whitespace().next().map(str::to_owned)
}

fn path(relative: &str) -> PathBuf {
    host::process_calls().proc_path(relative).expect("the test begins with `needs_linux!`")
}

/// Returns how many bytes a process has read from files, pipes and sockets.
pub(crate) fn bytes_read(pid: Pid) -> u64 {
    let counters = fs::read_to_string(path(&format!("{pid}/io"))).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).unwrap()
}
