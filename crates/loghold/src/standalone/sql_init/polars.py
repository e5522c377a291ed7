"""The chunks of a Loghold data directory, for Polars. Made by `loghold sql-init polars`; save it as loghold_polars.py."""

import functools
import glob
import hashlib
import itertools
import json
import os
import re

import polars

DATA_DIRS = @DIRS@

# Explicit types: an id of digits would be read as a number, and a block of more than 31 bits as a text.
SCHEMA = {
    "dataset_id": polars.String,
    "first_block": polars.UInt64,
    "last_block": polars.UInt64,
    "chunk": polars.String,
}


def dataset_id(dataset):
    """A dataset's name stands for its SHA-256; an id stands for itself."""
    if re.fullmatch("0x[0-9a-fA-F]{64}", dataset):
        return dataset.lower()
    return "0x" + hashlib.sha256(dataset.encode()).hexdigest()


# A chunk never changes, so that each file is looked into once.
columns_of = functools.cache(polars.read_parquet_schema)


def parts_of(file):
    """The values that the directories of a file name."""
    dataset, first, last, chunk = re.findall(r"/(?:dataset_id|first_block|last_block|chunk)=([^/]+)", file)[-4:]
    return dataset, int(first), int(last), chunk


def shapes_beside(file):
    """The name of the shape in a file's chunk, if its table shapes itself. A pin that changes rows changes that name."""
    return tuple(name for name in os.listdir(os.path.dirname(file)) if re.fullmatch(r"_shape-\d+\.json", name))


def newest_of(files):
    """The file of a table that shapes itself that has all columns of the others, with their widest types."""
    if len(set(map(shapes_beside, files))) > 1:
        raise RuntimeError("some chunks have a new pin and others not yet: ask again when `loghold apply` has them all")
    return max(files, key=lambda file: parts_of(file)[2])


def is_twin(name):
    """Whether a column is the hidden double beside a whole number."""
    return re.fullmatch(r"_twin_\d+", name) is not None


def free_name(name, taken):
    """A column of the table keeps its name, and the directory's gets a number, as in DuckDB."""
    taken = {other.lower() for other in taken}
    names = (f"{name}_{number}" if number else name for number in itertools.count())
    return next(name for name in names if name not in taken)


def without_twins(kind):
    if isinstance(kind, polars.Struct):
        return polars.Struct({field.name: without_twins(field.dtype) for field in kind.fields if not is_twin(field.name)})
    return polars.List(without_twins(kind.inner)) if isinstance(kind, polars.List) else kind


def scan_shaped(files, columns_from):
    """The rows of a table that shapes itself. Older files lack later keys, and have whole numbers where it has doubles."""
    columns = without_twins(polars.Struct(columns_of(newest_of(columns_from)))).to_schema()
    options = polars.ScanCastOptions(integer_cast="allow-float", missing_struct_fields="insert", extra_struct_fields="ignore")
    rows = polars.scan_parquet(
        files,
        schema=columns,
        missing_columns="insert",
        extra_columns="ignore",
        cast_options=options,
        # Partitions would hide the table's own columns of the same names.
        hive_partitioning=False,
        include_file_paths="loghold file",
    )
    path = polars.col("loghold file")
    parts = {free_name(name, columns): path.str.extract(f".*/{name}=([^/]*)/").cast(kind) for name, kind in SCHEMA.items()}
    return rows.with_columns(**parts).drop("loghold file")


def scan(files, columns_from):
    """The rows of some files, with the columns of others. A column that a file lacks is null there."""
    if files and shapes_beside(files[0]):
        return scan_shaped(files, columns_from)
    columns = {}
    for file in columns_from:
        for name, kind in columns_of(file).items():
            columns.setdefault(name, kind)
    # Directories above the data directory may be named `key=value` as well.
    above = {key for file in files for key in re.findall(r"([^/=]+)=[^/]*/", file)} - SCHEMA.keys()
    rows = polars.scan_parquet(
        files,
        schema=columns,
        missing_columns="insert",
        hive_partitioning=True,
        hive_schema=dict.fromkeys(above, polars.String) | SCHEMA,
    )
    return rows.drop(above)


def hidden_in(root):
    """Chunks that were deleted or replaced, and whose files somebody still reads."""
    try:
        return set(os.listdir(f"{root}/.hidden"))
    except FileNotFoundError:
        return set()


def files_in(root, dataset, table):
    """The files of a table below a data directory, each with its blocks."""
    below = f"{glob.escape(root)}/dataset_id={dataset_id(dataset)}"
    hidden = None
    # Once more where chunks were hidden while others were listed.
    while hidden != (hidden := hidden_in(root)):
        files = []
        for file in glob.iglob(f"{below}/first_block=*/last_block=*/chunk=*/{table}.parquet"):
            _, first, last, chunk = parts_of(file)
            if chunk not in hidden:
                files.append((first, last, file))
    return files


def expect_each_block_once(files):
    """Only chunks of other programs can overlap, and their rows would count twice."""
    chunks = sorted({parts_of(file)[1:] for file in files})
    for (_, last, _), (first, _, _) in zip(chunks, chunks[1:]):
        if first <= last:
            raise RuntimeError(f"two chunks have the block {first}: run it again, and if that stays, use `loghold with` or remove one of them")


def loghold_chunks(dataset, table, from_block=0, before_block=2**64 - 1, by_name=True):
    """The rows of all chunks that have a block in the range: whole chunks, and only their files are read.

    The table may be a pattern, as "*" where each chunk names its file anew. A column that some chunks lack is null there;
    where all chunks have the same columns, `by_name=False` saves a first look into each of them, about 0.2 ms a chunk.
    With `columns = "auto"` the block of a row is `_record - 1`, and a column that was widened is a double in all rows.
    A chunk that is removed meanwhile ends the query with an error; `loghold with` keeps that from happening.
    """
    files = sorted(file for root in DATA_DIRS for file in files_in(root, dataset, table))
    if not files:
        raise FileNotFoundError(f"no chunk of {dataset} with a table {table} is here; the table '*' is all of them")
    wanted = [file for first, last, file in files if first < before_block and last >= from_block]
    expect_each_block_once(wanted)
    latest = files[-1][2]
    columns_from = [file for _, _, file in files] if by_name or shapes_beside(latest) else [latest]
    return scan(wanted, columns_from) if wanted else scan([latest], columns_from).head(0)


def loghold_leased(table):
    """The rows of the files that the lease of `loghold with` holds."""
    with open(os.environ["LOGHOLD_FILES_JSON"], encoding="utf-8") as listed:
        files = [file["path"] for file in json.load(listed) if file["name"] == f"{table}.parquet"]
    return scan(files, files)
