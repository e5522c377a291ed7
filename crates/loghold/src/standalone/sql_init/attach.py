"""The tables of `loghold serve`, with the newest records. Made by `loghold sql-init --attach`; save it as loghold_tables.py.

It needs pyiceberg and pyarrow.
"""

from pyiceberg.catalog import load_catalog

CATALOG = load_catalog("loghold", type="rest", uri="@URL@")


def loghold_table(name):
    """A table such as "weather.readings" as it is now: `scan().to_arrow()` reads its rows."""
    return CATALOG.load_table(name)


def loghold_polars(name):
    """The same for Polars."""
    import polars

    table = loghold_table(name)
    return polars.scan_iceberg(table, storage_options=dict(table.io.properties))


def loghold_datafusion(context, name, table):
    """The same for DataFusion, under a name.

    DataFusion gets the files and the table's schema. Its own reader of Iceberg can swap the fields of a struct that has changed.
    """
    import pyarrow.dataset
    import pyarrow.fs

    found = loghold_table(table)
    access = found.io.properties
    store = pyarrow.fs.S3FileSystem(
        endpoint_override=access["s3.endpoint"].rstrip("/"),
        access_key=access["s3.access-key-id"],
        secret_key=access["s3.secret-access-key"],
        region=access["s3.region"],
    )
    files = [task.file.file_path.removeprefix("s3://") for task in found.scan().plan_files()]
    context.register_dataset(name, pyarrow.dataset.dataset(files, schema=found.schema().as_arrow(), format="parquet", filesystem=store))
