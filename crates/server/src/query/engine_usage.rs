//! Reads the CPU time and the memory of an engine process from `/proc`.

use std::time::Duration;

/// The unit of CPU time in `/proc` (`USER_HZ`), which Linux fixes at a hundredth of a second.
const TICK: Duration = Duration::from_millis(10);

fn read(pid: u32, file: &str) -> Option<String> {
    host::process_calls().read_proc(&format!("{pid}/{file}"))
}

/// Returns the user and system time of all threads.
pub(super) fn cpu_time(pid: u32) -> Option<Duration> {
    let stat = read(pid, "stat")?;
    // Field 2 is the program's name in parentheses, which may contain spaces. The times are fields 14 and 15.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| Some(TICK * ticks.parse().ok()?)).sum()
}

/// Returns the memory that counts against the engine's limit (`RLIMIT_DATA`). It includes memory that was freed, but
/// that the allocator has kept.
pub(super) fn data_bytes(pid: u32) -> Option<u64> {
    let status = read(pid, "status")?;
    let kib = status.lines().find_map(|line| line.strip_circumfix("VmData:", " kB"))?;
    Some(kib.trim().parse::<u64>().ok()? << 10)
}
