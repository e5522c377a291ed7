//! The types of `sealer` that programs can build or match in full.

use ::sealer::{
    Checked, ChunkId, ColumnKind, Columns, Compaction, Covered, Created, Cut, Decimal, Error, FileEntry,
    FileKind, Finality, Halt, IcebergTable, Late, Layout, Line, Manifest, MisfitKind, Misfits, Numbering,
    Parent, Pending, Plan, Retain, SealState, Source, Step, Table, Trial, Why,
};

structs! {
    Checked { races, writers, winners_max },
    ChunkId(a),
    Compaction { bytes_max, chunks_min },
    Covered { first, last, lines, gaps, lost },
    Cut { records, bytes, age },
    Decimal { precision, scale },
    FileEntry { blake3, bytes, kind, rows, sha256 },
    IcebergTable { snapshot, files, rows, metadata, metadata_name, list_name, objects },
    Manifest {
        chunk, dataset, files, first_block, first_transid, gaps, last_block, last_hash, last_record,
        last_transid, path, previous, replaces, sequence, version
    },
    MisfitKind { records, first, reason },
    Misfits { records, first, reason, kinds },
    Parent { type_no, hash, parent },
    Pending { records, bytes, oldest },
    Plan {
        dataset, store, cut, first_block, numbering, finality, late, parent, layout, retain, consumer, tables
    },
    Table { type_no, filter, file, columns },
    Trial { records, misfits, early },
    Why { sealed, last, unsealed, pending, state },
}

enums! {
    ColumnKind { Bool, I64, U64, F64, Utf8, Json, Binary, Timestamp(a) },
    Columns { Raw, Typed(a) },
    Created { Now, Before },
    FileKind { Raw, Table, Rejected },
    Finality { Lag(a), Mark },
    Late { Stop, Reject },
    Layout { Loghold, Sqd },
    Line { Record { block, record }, Row { block, id, table, values }, RolledBack { after } },
    Numbering { OnePerBlock, Fields(a) },
    Retain { All, Unsealed },
    SealState { Ready { last }, Waiting, Halted(a) },
    Source { Writer(a), Reader(a) },
    Step { Sealed(a), Overtaken, Waiting { records } },
}

variants! {
    Error {
        Plan { key, what }, Store { what, is_transient }, StoreRefused { what }, Damaged { name, what },
        Halted(a), Log(a)
    },
    Halt {
        ParentDiffers { block, id, expected, found }, NumberFell { id, found, least }, NumberTooLarge { id },
        LogDiffers { sealed, last }, TrimmedUnsealed { next, first }, StoreBehind { position, sealed }
    },
}
