//! Tests the program as users see it: arguments, stdout, stderr and exit codes. Only the built program is
//! used, and each test has directories of its own.

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests write a store as a sealer would")]
mod applying;
#[cfg(test)]
mod away;
#[cfg(test)]
mod chunks;
#[cfg(test)]
mod fetching;
#[cfg(test)]
mod headers;
#[cfg(test)]
mod importing;
#[cfg(test)]
mod leases;
#[cfg(test)]
mod log_stories;
#[cfg(test)]
mod log_tailing;
#[cfg(test)]
mod log_times;
#[cfg(test)]
mod log_trims;
#[cfg(test)]
mod logs;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests write and read their own files")]
mod program;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "fixtures are copied as an outsider would")]
mod released;
#[cfg(test)]
mod sealing;
#[cfg(test)]
mod size_limit;
#[cfg(test)]
mod usage;
