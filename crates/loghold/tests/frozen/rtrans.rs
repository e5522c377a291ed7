//! The types of `rtrans` that programs can build or match in full.

use ::rtrans::doctor::Sample;
use ::rtrans::{
    Ack, Action, AppendKey, Appended, Blocker, CheckProgress, Clamped, Codec, ConsumerStatus, Consumers,
    Corruption, Create, Error, FindingKind, KeyedAppend, Level, Likeness, NoPlace, Options, Parameters,
    Record, RecordRef, Retention, Scrub, Severity, Threads, Torn, Trimmed, TypeNo, WhenFull,
};

structs! {
    Ack { id, reached },
    AppendKey { key, digest },
    Appended { first, count, reached },
    Blocker { consumer, position, records },
    CheckProgress { bytes_done, bytes_all },
    Clamped { name, from, to },
    ConsumerStatus { name, position, lag },
    Corruption { path, offset, ids, what },
    KeyedAppend { key, first, count },
    NoPlace {},
    Options {
        parameters, create, level, record_bytes_max, batch_bytes_max, in_flight_bytes_max, when_full, threads,
        scheduling
    },
    Parameters {
        format_version, size_per_index, index_num_per_file, index_file_num_per_dir, max_size_data_file,
        data_blk_size, need_compress
    },
    Record { id, type_no, appended_at, bytes },
    RecordRef { id, type_no, appended_at, bytes },
    Retention { bytes_max, age_max, records_max, consumers },
    Sample { p50, p99, min },
    Scrub { bytes_per_second_max, stop },
    Torn { path, offset, bytes },
    Trimmed { first, records },
    TypeNo(a),
}

enums! {
    Codec { None, Zlib, Lz4, Zstd },
    Consumers { Protect, Ignore },
    Create { IfMissing, Never, New },
    Level { Memory, Os, Disk },
    Likeness { Same, Until(a), Other },
    Severity { Note, Mendable, Damage },
    Threads { Own, None },
    WhenFull { Wait, Refuse },
}

variants! {
    Action {
        RestoreParameters(a), RebuildIndex { path }, ForgetPosition { consumer }, MendPosition { consumer },
        CutTail { path, offset }, GiveUp { at, first, upto }
    },
    Error {
        Io(a), DiskFull(a), NoHandles(a), Poisoned(a), Locked { pid, path }, NotALog { path },
        Exists { path }, BadParameters { name, given, wanted }, Unsupported { what, instead }, Corrupt(a),
        Trimmed { first }, RolledBack { after }, Finalized { upto }, TooLarge { bytes, bytes_max },
        Full { in_flight_bytes_max }, Conflict { expected, found }, Fenced { epoch }, BadName { name },
        BeyondEnd { id, last }, Replaced { path }, Follower { path }, Closed
    },
    FindingKind { Records, KnownGap, TornTail, Index, Position, Metadata },
}
