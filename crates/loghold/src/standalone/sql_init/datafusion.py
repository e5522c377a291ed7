"""The chunks of a Loghold data directory, for DataFusion. Made by `loghold sql-init datafusion`; save it as
loghold_datafusion.py. It needs PyArrow, which DataFusion for Python comes with."""

import functools
import glob
import hashlib
import itertools
import json
import operator
import os
import re

import datafusion
import pyarrow
import pyarrow.dataset
import pyarrow.fs
import pyarrow.parquet

DATA_DIRS = @DIRS@

# Declared types: DataFusion would read every part of a path as a text, and compare numbers as such.
PARTS = [("first_block", pyarrow.uint64()), ("last_block", pyarrow.uint64()), ("chunk", pyarrow.string())]


def dataset_id(dataset):
    """A dataset's name stands for its SHA-256; an id stands for itself."""
    if re.fullmatch("0x[0-9a-fA-F]{64}", dataset):
        return dataset.lower()
    return "0x" + hashlib.sha256(dataset.encode()).hexdigest()


def is_shown(roots, chunks):
    """Whether chunks are to be read. Those that were deleted or replaced, and whose files somebody still reads, are named."""
    names = (os.path.join(root, ".hidden", chunk) for root, chunk in zip(roots.to_pylist(), chunks.to_pylist()))
    return pyarrow.array([not os.path.exists(name) for name in names], pyarrow.bool_())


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


def without_twins(fields):
    def shown(kind):
        if pyarrow.types.is_struct(kind):
            return pyarrow.struct(without_twins(kind))
        return pyarrow.list_(shown(kind.value_type)) if pyarrow.types.is_list(kind) else kind

    return [pyarrow.field(field.name, shown(field.type)) for field in fields if not is_twin(field.name)]


def shaped_rows(files, parts):
    """The rows of a table that shapes itself. Older files lack later keys, and have whole numbers where it has doubles."""
    columns = without_twins(pyarrow.parquet.read_schema(newest_of(files)))
    parts = [pyarrow.field(free_name(name, [column.name for column in columns]), kind) for name, kind in parts]

    def partition(file):
        values = zip(parts, parts_of(file)[-len(parts) :])
        equal = (pyarrow.dataset.field(part.name) == pyarrow.scalar(value, part.type) for part, value in values)
        return functools.reduce(operator.and_, equal)

    schema, parquet, local = pyarrow.schema(columns + parts), pyarrow.dataset.ParquetFileFormat(), pyarrow.fs.LocalFileSystem()
    return pyarrow.dataset.FileSystemDataset.from_paths(files, schema, parquet, local, partitions=list(map(partition, files)))


def hidden_in(root):
    try:
        return set(os.listdir(f"{root}/.hidden"))
    except FileNotFoundError:
        return set()


def files_in(root, below, table):
    """The files of a table below a data directory, without those of hidden chunks."""
    hidden = None
    # Once more where chunks were hidden while others were listed.
    while hidden != (hidden := hidden_in(root)):
        files = glob.glob(f"{glob.escape(root)}/{below}/first_block=*/last_block=*/chunk=*/{table}.parquet")
        files = [file for file in files if parts_of(file)[3] not in hidden]
    return files


def expect_each_block_once(files):
    """Only chunks of other programs can overlap, and their rows would count twice."""
    chunks = sorted({parts_of(file)[1:] for file in files})
    for (_, last, _), (first, _, _) in zip(chunks, chunks[1:]):
        if first <= last:
            raise RuntimeError(f"two chunks have the block {first}: run it again, and if that stays, use `loghold with` or remove one of them")


def loghold_chunks(context, name, dataset, table):
    """Registers a table of a dataset, or all of them as "*", where each chunk names its file anew. A query that says
    `first_block < b and last_block >= a` opens only the files of the chunks that have a block in a..b.

    A column that some chunks lack is null there; columns that come later are seen once the table is registered again.
    A table with `columns = "auto"` has the chunks that are here when it is registered, because the next one may widen a
    column. The block of its rows is `_record - 1`.
    A chunk that is removed meanwhile ends the query with an error; `loghold with` keeps that from happening.
    """
    below = f"dataset_id={dataset_id(dataset)}"
    roots = [root for root in DATA_DIRS if os.path.isdir(os.path.join(root, below))]
    if not roots:
        raise FileNotFoundError(f"no chunk of {dataset} is here")
    files = sorted((file for root in roots for file in files_in(root, below, table)), key=parts_of)
    expect_each_block_once(files)
    if any(next(glob.iglob(f"{glob.escape(root)}/{below}/*/*/*/_shape-*.json"), None) for root in roots):
        if not files:
            raise FileNotFoundError(f"no chunk of {dataset} with a table {table} is here; the table '*' is all of them")
        rows = shaped_rows(files, PARTS)
        context.deregister_table(f"{name}_0")
        context.register_dataset(f"{name}_0", rows)
        context.sql(f'CREATE OR REPLACE VIEW "{name}" AS SELECT * FROM "{name}_0"').collect()
        return
    # As what never changes it is asked for each chunk before a file is opened.
    types = [pyarrow.string(), pyarrow.string()]
    context.register_udf(datafusion.udf(is_shown, types, pyarrow.bool_(), "immutable", name="loghold_is_shown"))
    parts = []
    for number, root in enumerate(roots):
        part = f"{name}_{number}"
        context.deregister_table(part)
        # Below the dataset: what is being fetched lies elsewhere. The slash keeps out tables whose names end alike.
        ending = ".parquet" if table == "*" else f"/{table}.parquet"
        path = f"{os.path.join(root, below)}/"
        context.register_listing_table(part, path, table_partition_cols=PARTS, file_extension=ending)
        quoted = root.replace("'", "''")
        parts.append(f"SELECT * FROM \"{part}\" WHERE loghold_is_shown('{quoted}', chunk)")
    context.sql(f'CREATE OR REPLACE VIEW "{name}" AS {" UNION ALL BY NAME ".join(parts)}').collect()


def loghold_leased(context, name, table):
    """Registers the files that the lease of `loghold with` holds."""
    with open(os.environ["LOGHOLD_FILES_JSON"], encoding="utf-8") as listed:
        files = [file["path"] for file in json.load(listed) if file["name"] == f"{table}.parquet"]
    schema = pyarrow.schema([("dataset_id", pyarrow.string()), *PARTS])
    if files and shapes_beside(files[0]):
        context.register_dataset(name, shaped_rows(files, zip(schema.names, schema.types)))
        return
    parts = pyarrow.dataset.partitioning(schema, flavor="hive")
    rows = pyarrow.dataset.dataset(files, format="parquet", partitioning=parts)
    # A column that some files lack is null there.
    columns = pyarrow.unify_schemas([rows.schema, *map(pyarrow.parquet.read_schema, files)])
    context.register_dataset(name, rows.replace_schema(columns))
