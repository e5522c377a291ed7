"""Runs engines as their users do. Each reads from an S3 endpoint, with the settings of `docs/bucket-cache.md`."""

import contextlib
import json
import pathlib
import subprocess
import sys
import threading

import boto3
import botocore.config
import datafusion
import datafusion.object_store
import polars
import pyarrow
import pyarrow.dataset
import pyarrow.fs
import s3fs

from hold import environment

# The newest release of DuckDB has no packaged httpfs, so an older release is installed in a folder of its
# own.
HTTPFS = pathlib.Path(sys.prefix, "httpfs")
DUCKDB = """
import json, sys, duckdb, duckdb_extension_httpfs
folder = duckdb_extension_httpfs.__path__[0]
for line in sys.stdin:
    address, queries, keys = json.loads(line)
    with duckdb.connect(config={"allow_unsigned_extensions": "true"}) as connection:
        connection.execute(f"LOAD '{folder}/extensions/v{duckdb.__version__}/httpfs.duckdb_extension'")
        connection.execute(f"SET s3_endpoint='{address}'; SET s3_use_ssl=false; SET s3_url_style='path'")
        connection.execute("SET TimeZone='UTC'; SET enable_progress_bar=false")
        if keys:
            connection.execute("SET s3_access_key_id='%s'; SET s3_secret_access_key='%s'" % tuple(keys))
        try:
            print(json.dumps([connection.execute(query).fetchone() for query in queries]), flush=True)
        except UnicodeDecodeError as error:
            # What it says may hold bytes of a file.
            sys.exit(repr(error.object[:500]))
"""

CHDB = pathlib.Path(sys.prefix).with_name("engines") / "chdb==4.6.0"
# pandas has a folder of its own. PyArrow and DuckDB would otherwise import it in each of their processes.
PANDAS = pathlib.Path(sys.prefix, "pandas")


class DuckDb:
    """DuckDB in a process of its own, because two versions of it cannot share one. Each call gets a new
    database. The process is kept until a call fails, because its start takes longer than most queries."""

    def __init__(self):
        self._process = None

    def ask(self, address, queries, keys=(), seconds=90):
        """Returns the first row of each query."""
        if self._process is None:
            words, pipes = [sys.executable, "-c", DUCKDB], dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
            self._process = subprocess.Popen(words, text=True, env=environment(PYTHONPATH=str(HTTPFS)), **pipes)
        print(json.dumps([address, queries, keys]), file=self._process.stdin, flush=True)
        limit = threading.Timer(seconds, self._process.kill)
        limit.start()
        line = self._process.stdout.readline()
        limit.cancel()
        assert line, self.close() or f"no answer within {seconds} s"
        return json.loads(line)

    def close(self):
        """Ends the process, and returns what it has printed on stderr."""
        process, self._process = self._process, None
        return process and process.communicate()[1]


def of_duckdb(address, queries, keys=(), seconds=90):
    with contextlib.closing(DuckDb()) as engine:
        return engine.ask(address, queries, keys, seconds)


class Engines:
    """Each method returns the number of rows and the sum of a column, over a folder of Parquet files."""

    def __init__(self, address):
        self.address = address
        self.names = ["duckdb", "polars", "pyarrow", "datafusion", "s3fs"]

    def ask(self, name, folder, column):
        return getattr(self, name)(folder, column)

    def duckdb(self, folder, column):
        [row] = of_duckdb(self.address, [f"SELECT count(*), sum({column})::BIGINT FROM 's3://{folder}/**/*.parquet'"])
        return tuple(row)

    def polars(self, folder, column):
        options = {
            "aws_endpoint_url": f"http://{self.address}",
            "aws_access_key_id": "local",
            "aws_secret_access_key": "local",
            "aws_region": "us-east-1",
            "aws_allow_http": "true",
        }
        frame = polars.scan_parquet(f"s3://{folder}/**/*.parquet", storage_options=options)
        return frame.select(polars.len(), polars.col(column).sum()).collect().row(0)

    def pyarrow(self, folder, column):
        files = pyarrow.fs.S3FileSystem(
            endpoint_override=self.address, scheme="http", region="us-east-1", anonymous=True
        )
        return self._of_dataset(pyarrow.dataset.dataset(folder, filesystem=files), column)

    def s3fs(self, folder, column):
        files = s3fs.S3FileSystem(anon=True, endpoint_url=f"http://{self.address}", skip_instance_cache=True)
        return self._of_dataset(pyarrow.dataset.dataset(folder, filesystem=files), column)

    def _of_dataset(self, dataset, column):
        table = dataset.to_table(columns=[column])
        return table.num_rows, pyarrow.compute.sum(table[column]).as_py()

    def datafusion(self, folder, column):
        bucket = folder.split("/")[0]
        # Not through the environment: setting a variable while threads of other engines read theirs can crash
        # the process.
        keys = {"access_key_id": "local", "secret_access_key": "local"}
        store = datafusion.object_store.AmazonS3(
            bucket_name=bucket, allow_http=True, endpoint=f"http://{self.address}", region="us-east-1", **keys
        )
        # By default, folders in a folder are ignored.
        config = datafusion.SessionConfig().set("datafusion.execution.listing_table_ignore_subdirectory", "false")
        context = datafusion.SessionContext(config)
        context.register_object_store("s3://", store, bucket)
        context.register_parquet("rows", f"s3://{folder}/")
        [batch] = context.sql(f"SELECT count(*), sum({column}) FROM rows").collect()
        return tuple(column[0].as_py() for column in batch.columns)


def client(address, keys=("local", "local"), scheme="http", **more):
    """Returns a boto3 client. The keys matter only if the endpoint checks them."""
    return boto3.client(
        "s3",
        endpoint_url=f"{scheme}://{address}",
        region_name="us-east-1",
        aws_access_key_id=keys[0],
        aws_secret_access_key=keys[1],
        **more,
        config=botocore.config.Config(signature_version="s3v4", s3={"addressing_style": "path"}, proxies={}, retries={"total_max_attempts": 2}),
    )
