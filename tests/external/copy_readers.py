"""Readers of the bucket `b` that run in a process of their own, which `own_network.apart` starts."""

import time
import typing
from collections.abc import Callable

import pyarrow.fs
import pyarrow.ipc
import pyarrow.parquet
import s3fs
import zarr

# The file of a query that has paused.
paused: list[typing.Any] = []


def _arrow(address: str) -> typing.Any:
    return pyarrow.fs.S3FileSystem(endpoint_override=f"http://{address}", region="us-east-1", access_key="a", secret_key="b")


def _versions(rows: typing.Any) -> list[int]:
    return list(rows["version"].unique().to_pylist())


def whole_query(address: str, key: str) -> list[int]:
    return _versions(pyarrow.parquet.ParquetFile(f"b/{key}", filesystem=_arrow(address)).read())


def begin_query(address: str, key: str) -> list[int]:
    paused.append(pyarrow.parquet.ParquetFile(f"b/{key}", filesystem=_arrow(address), pre_buffer=False))
    return _versions(paused[-1].read_row_group(0))


def end_query() -> list[int]:
    return _versions(paused.pop().read_row_groups([1, 2, 3]))


def kind_of(address: str, path: str) -> str:
    return str(_arrow(address).get_file_info(path).type.name)


def look_with_s3fs(address: str, call: str, path: str) -> typing.Any:
    return getattr(s3fs.S3FileSystem(key="a", secret="b", endpoint_url=f"http://{address}"), call)(path)


def _reader(address: str, name: str) -> Callable[[], list[int]]:
    """Returns a query that reads one value from each of several parts of a file."""
    files = _arrow(address)

    def of_feather() -> list[int]:
        reader = pyarrow.ipc.open_file(files.open_input_file("b/feather"))
        return [reader.get_batch(number)["version"][0].as_py() for number in range(4)]

    def of_parquet() -> list[int]:
        reader = pyarrow.parquet.ParquetFile("b/parquet", filesystem=files, pre_buffer=False)
        return [reader.read_row_group(number)["version"][0].as_py() for number in range(4)]

    if name != "zarr":
        return of_feather if name == "feather" else of_parquet
    array = zarr.open_array("s3://b/zarr", mode="r", storage_options={"endpoint_url": f"http://{address}", "key": "a", "secret": "b"})
    return lambda: array[:3000:1000].tolist()


def query_until(address: str, name: str, last: int) -> list[tuple[float, float, list[int] | str]]:
    """Repeats a query until it gets the last version. Returns when each began and ended, and its values or its error."""
    read, queries, end = _reader(address, name), [], time.monotonic() + 600
    while (began := time.monotonic()) < end:
        try:
            found: list[int] | str = read()
        except OSError as error:
            found = str(error)
        queries.append((began, time.monotonic(), found))
        if found[0] == last:
            break
        time.sleep(0.05)
    return queries
