//! Fuzzes data files: one between others, and the one that is written, through everything that reads a log.
//! Only a panic, a hang or too much memory is a find.
#![no_main]

#[path = "../../crates/rtrans/tests/hostile/drive.rs"]
#[expect(dead_code, reason = "each target fuzzes only some of the parts")]
mod drive;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drive::drive(drive::Part::Sealed, bytes);
    drive::drive(drive::Part::Last, bytes);
});
