//! Scheduling through Linux's `sched_setattr`.

use std::io;

use rustix::process::{Resource, getrlimit};

use super::Scheduling;

impl Scheduling {
    pub(super) fn apply_on_linux(self) -> Scheduling {
        if self > Scheduling::Inherited && is_real_time() {
            return Scheduling::RealTime;
        }
        self.highest_permitted(|scheduling| schedule(scheduling).is_ok())
    }

    /// Tries the policies from this one downwards, and returns the first for which `attempt` succeeds.
    fn highest_permitted(self, mut attempt: impl FnMut(Scheduling) -> bool) -> Scheduling {
        [Scheduling::RealTime, Scheduling::Favoured, Scheduling::ShortSlice]
            .into_iter()
            .filter(|scheduling| *scheduling <= self)
            .find(|scheduling| attempt(*scheduling))
            .unwrap_or_default()
    }
}

pub(super) fn request_long_slice() -> io::Result<()> {
    let mut attributes = Attributes { runtime: LONG_SLICE_NANOSECONDS, ..attributes()? };
    call(libc::SYS_sched_setattr, &mut attributes, 0)
}

/// Just above Linux's default, which grows with the number of cores up to 3 ms. Threads with this slice wait about as
/// long for each other.
const LONG_SLICE_NANOSECONDS: u64 = 4_000_000;

/// How long a thread with a short slice runs without interruption: the shortest time that Linux accepts.
const SLICE_NANOSECONDS: u64 = 100_000;

/// The lowest real-time priority, which is above all ordinary threads.
const REAL_TIME_PRIORITY: u32 = 1;

/// The highest priority of ordinary threads.
const NICE_MIN: i32 = -20;

/// Threads that this one starts do not inherit its scheduling.
const RESET_ON_FORK: u64 = 1;

const SCHED_OTHER: u32 = 0;
const SCHED_FIFO: u32 = 1;
const SCHED_RR: u32 = 2;
const SCHED_DEADLINE: u32 = 6;

/// `struct sched_attr` of Linux, in its first version.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
struct Attributes {
    size: u32,
    policy: u32,
    flags: u64,
    nice: i32,
    priority: u32,
    /// For an ordinary thread: its slice, in nanoseconds.
    runtime: u64,
    deadline: u64,
    period: u64,
}

const ATTRIBUTES_BYTES: u32 = 48;
const _: () = assert!(size_of::<Attributes>() == ATTRIBUTES_BYTES as usize, "as the kernel reads it");

/// Whether the calling thread is in a real-time class.
fn is_real_time() -> bool {
    attributes().is_ok_and(|now| matches!(now.policy, SCHED_FIFO | SCHED_RR | SCHED_DEADLINE))
}

/// Applies a policy to the calling thread. After an error, its scheduling is unchanged.
fn schedule(scheduling: Scheduling) -> io::Result<()> {
    let now = attributes()?;
    match scheduling {
        Scheduling::Inherited => Ok(()),
        Scheduling::RealTime => {
            set(Attributes { policy: SCHED_FIFO, priority: REAL_TIME_PRIORITY, ..Attributes::default() })
        }
        // The thread was put into another class on purpose.
        _ if now.policy != SCHED_OTHER => Err(io::ErrorKind::Unsupported.into()),
        Scheduling::Favoured => favour(now.nice),
        Scheduling::ShortSlice => {
            set_slice(now.nice)?;
            // An older kernel accepts the slice, and ignores it.
            let is_known = attributes()?.runtime == SLICE_NANOSECONDS;
            if is_known { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
        }
    }
}

/// Sets the lowest nice value that is permitted, if that is lower than the current one.
fn favour(nice: i32) -> io::Result<()> {
    let limit = getrlimit(Resource::Nice).current.unwrap_or(u64::MAX);
    // The limit counts from 1 for 19 to 40 for -20.
    let allowed = 20i32.saturating_sub(i32::try_from(limit.min(40)).unwrap_or(40));
    set_slice(NICE_MIN).or_else(|refused| if allowed < nice { set_slice(allowed) } else { Err(refused) })
}

fn set_slice(nice: i32) -> io::Result<()> {
    set(Attributes { policy: SCHED_OTHER, nice, runtime: SLICE_NANOSECONDS, ..Attributes::default() })
}

fn set(attributes: Attributes) -> io::Result<()> {
    let mut attributes = Attributes { size: ATTRIBUTES_BYTES, flags: RESET_ON_FORK, ..attributes };
    call(libc::SYS_sched_setattr, &mut attributes, 0)
}

fn attributes() -> io::Result<Attributes> {
    let mut attributes = Attributes::default();
    call(libc::SYS_sched_getattr, &mut attributes, ATTRIBUTES_BYTES)?;
    Ok(attributes)
}

/// Calls `sched_setattr` or `sched_getattr`. `third` is the flags argument of the former, and the size argument of
/// the latter, whose flags come next.
fn call(number: libc::c_long, attributes: &mut Attributes, third: u32) -> io::Result<()> {
    let this_thread: libc::c_long = 0;
    let no_flags: libc::c_long = 0;
    // SAFETY: the one call reads `size` bytes of a structure that lives as long as the call, the other writes at most as
    // many; `size` and `third` are its real size, and every pattern of bits is a valid value of it. Neither touches any
    // other memory, nor any other thread.
    #[expect(unsafe_code, reason = "neither std, rustix nor nix has these calls: docs/decisions.md")]
    let done = unsafe {
        libc::syscall(
            number,
            this_thread,
            std::ptr::from_mut(attributes),
            libc::c_ulong::from(third),
            no_flags,
        )
    };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_permitted_is_replaced_by_the_next_lesser() {
        let mut requested = Vec::new();
        let reached = Scheduling::RealTime.highest_permitted(|scheduling| {
            requested.push(scheduling);
            scheduling == Scheduling::ShortSlice
        });
        assert_eq!(reached, Scheduling::ShortSlice);
        assert_eq!(requested, [Scheduling::RealTime, Scheduling::Favoured, Scheduling::ShortSlice]);
    }

    #[test]
    fn nothing_beyond_what_is_asked_for_is_tried() {
        assert_eq!(Scheduling::ShortSlice.highest_permitted(|_| true), Scheduling::ShortSlice);
        assert_eq!(Scheduling::Inherited.highest_permitted(|_| true), Scheduling::Inherited);
        assert_eq!(Scheduling::RealTime.highest_permitted(|_| false), Scheduling::Inherited);
    }

    /// Runs `work` in a new thread, because a change of scheduling cannot be undone.
    fn in_a_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
        std::thread::Builder::new().name("scheduled".to_owned()).spawn(work).unwrap().join().unwrap()
    }

    #[test]
    fn the_thread_has_what_it_was_told_that_it_reached() {
        for requested in [Scheduling::ShortSlice, Scheduling::Favoured, Scheduling::RealTime] {
            let (before, reached, after) = in_a_thread(move || {
                let before = attributes().unwrap();
                (before, requested.apply_on_linux(), attributes().unwrap())
            });
            match reached {
                Scheduling::Inherited => assert_eq!((after.policy, after.nice), (before.policy, before.nice)),
                Scheduling::ShortSlice => {
                    assert_eq!((after.policy, after.nice), (SCHED_OTHER, before.nice));
                    assert_eq!(after.runtime, SLICE_NANOSECONDS);
                }
                Scheduling::Favoured => assert!(after.policy == SCHED_OTHER && after.nice <= before.nice),
                Scheduling::RealTime => assert_eq!(after.policy, SCHED_FIFO),
            }
        }
    }

    #[test]
    fn threads_that_it_starts_are_ordinary_ones() {
        let (before, child) = in_a_thread(|| {
            let before = attributes().unwrap();
            Scheduling::RealTime.apply_on_linux();
            (before, in_a_thread(|| attributes().unwrap()))
        });
        if before.policy == SCHED_OTHER {
            // The child of a real-time thread starts with nice value 0, whatever the process was started with.
            assert!(child.policy == SCHED_OTHER && [0, before.nice].contains(&child.nice), "{}", child.nice);
            assert_ne!(child.runtime, SLICE_NANOSECONDS);
        }
    }

    #[test]
    fn a_long_slice_is_inherited_and_keeps_the_priority() {
        let (before, child) = in_a_thread(|| {
            let before = attributes().unwrap();
            request_long_slice().unwrap();
            (before, in_a_thread(|| attributes().unwrap()))
        });
        assert_eq!((child.policy, child.nice), (before.policy, before.nice));
        // A kernel that ignores the request reports no slice.
        assert_eq!(child.runtime, if before.runtime == 0 { 0 } else { LONG_SLICE_NANOSECONDS });
    }

    #[test]
    fn a_real_time_thread_is_not_put_back() {
        let (first, second, policy) = in_a_thread(|| {
            let first = Scheduling::RealTime.apply_on_linux();
            (first, Scheduling::ShortSlice.apply_on_linux(), attributes().unwrap().policy)
        });
        if first == Scheduling::RealTime {
            assert_eq!((second, policy), (Scheduling::RealTime, SCHED_FIFO));
        }
    }
}
