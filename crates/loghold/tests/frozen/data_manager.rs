//! The types of `data-manager` that programs can build or match in full.

use ::data_manager::assignment::{Dropping, Priority};
use ::data_manager::data_source::{
    FetchRequest, FetchResponse, Listed, SourceError, SourceErrorKind, Validator,
};
use ::data_manager::descriptor::Descriptor;
use ::data_manager::error::ErrorKind;
use ::data_manager::event::Event;
use ::data_manager::options::{DataDir, Limits, Mirror, Network};
use ::data_manager::sources::FileSource;
use ::data_manager::status::{
    ChunkProgress, ChunkState, DataDirStatus, FailureKind, PinStatus, SourceStatus,
};
use ::data_manager::verify::{Depth, Verify, VerifyProgress, VerifyReport};
use ::data_manager::{Assignment, AwayDir, DataChunk, Parts, RangeView};

structs! {
    Assignment { id, chunks, drop },
    AwayDir { dir, mount },
    ChunkProgress { id, dataset_id, block_range, bytes_done, bytes_total },
    DataChunk { id, dataset_id, block_range, files },
    DataDir { path, bytes_max },
    DataDirStatus { path, ready_bytes, staged_bytes, free_bytes, kept_free_bytes, paused, until_restart },
    Descriptor { id, dataset, block_range, files, priority },
    FetchRequest { url, range, validator },
    FetchResponse { offset, total, length, validator, body },
    FileSource {},
    Limits {
        bytes_per_second_max, connections_max, connections_per_source_max, chunks_in_flight_max,
        free_bytes_min, file_bytes_max
    },
    Listed { url, path, size },
    Mirror { prefix, others },
    Parts { clock, disks, sources, runtime },
    PinStatus { id, pins, pinned_for, blocks_removal },
    Priority(a),
    RangeView { chunks, gaps },
    SourceError { kind, message, retry_after },
    SourceStatus { source, successes, failures, last_error, closed_for, connections, answered_ago },
    Validator(a),
    Verify { chunks, depth, bytes_per_second_max },
    VerifyProgress { chunks_done, chunks_total, bytes_done, bytes_total },
    VerifyReport { sound, without_digest, bytes, damaged },
}

enums! {
    Depth { Digests, Lengths },
    Dropping { Now, AfterApplied(a) },
    Network { Public, Private },
    SourceErrorKind { Transient, Internal, Busy, Permanent, Changed, Refused },
}

variants! {
    ChunkState { Queued, Failed, Staging, Ready, Retired, Removing, Away },
    ErrorKind { Invalid, Conflict, Missing, Locked, Full, Corrupt, Source, TimedOut, Closed, Io },
    Event {
        Queued(a), Started(a), Ready(a), Failed { id, reason, next_try }, Hidden(a), Removed(a),
        Quarantined { id, reason }, LeaseEnded(a), Applied(a), Paused { data_dir, reason, until_restart },
        Resumed(a), Lagged(a)
    },
    FailureKind { Missing, Refused, Source, Damaged, NoRoom, Disk, Panicked },
}
