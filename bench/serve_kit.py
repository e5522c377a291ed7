"""Shared by the benchmarks of `loghold serve`: daemons, engines, and comparisons between two of them."""

import contextlib
import dataclasses
import http.client
import json
import os
import pathlib
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

import polars
import pyarrow.dataset  # type: ignore[import-untyped]
import pyarrow.fs  # type: ignore[import-untyped]

from goals import at_most

KEYS = {"AWS_ACCESS_KEY_ID": "local", "AWS_SECRET_ACCESS_KEY": "local", "AWS_REGION": "us-east-1", "AWS_ALLOW_HTTP": "true"}


def built(package: str) -> pathlib.Path:
    """Builds a program of the benchmarks, and returns its path."""
    manifest = ["--manifest-path", str(pathlib.Path(__file__).parent / "Cargo.toml")]
    subprocess.run(["cargo", "build", "--quiet", "--release", "--package", package, *manifest], check=True)
    metadata = subprocess.run(["cargo", "metadata", "--format-version=1", "--no-deps", *manifest], check=True, capture_output=True)
    return pathlib.Path(json.loads(metadata.stdout)["target_directory"]) / "release" / package


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@contextlib.contextmanager
def running(words: list[str], port: int, **variables: str) -> Iterator[int]:
    """Runs a server inside a `with` block, and gives its process id."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    process = subprocess.Popen(words, env=clean | variables, stdout=subprocess.DEVNULL)
    try:
        end = time.monotonic() + 20
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    break
            if process.poll() is not None or time.monotonic() > end:
                raise SystemExit(f"{words[0]} does not answer")
            time.sleep(0.01)
        yield process.pid
    finally:
        process.terminate()
        process.wait()


def processor_seconds(pid: int) -> float:
    """Returns the processor time of a process and of its children, with those that have ended."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    children = []
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            children += (thread / "children").read_text().split()
    try:
        return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK") + sum(processor_seconds(int(child)) for child in children)
    except (FileNotFoundError, ProcessLookupError):
        # A child was reaped meanwhile, so its time has moved to the parent.
        return processor_seconds(pid)


def stay_on_this_machine() -> None:
    """Restarts this program in a network with loopback only, because an engine that misreads an address would
    contact the cloud."""
    if "LOGHOLD_ALONE" not in os.environ:
        unshare = ["unshare", "--net"] if os.geteuid() == 0 else ["unshare", "--map-root-user", "--net"]
        again = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.argv]
        os.execvpe("unshare", [*unshare, *again], os.environ | {"LOGHOLD_ALONE": "1"})


def ask(connection: http.client.HTTPConnection, method: str, path: str, body: bytes | None = None) -> bytes:
    connection.request(method, path, body)
    answer = connection.getresponse()
    assert answer.status < 300, answer.read()
    return answer.read()


class Forwarder:
    """Forwards connections, and counts the bytes that come back. With `is_far` it is as slow as a bucket in
    the same region: each answer takes 10 ms, and a connection gets 100 MB/s."""

    def __init__(self, target: int, is_far: bool = False) -> None:
        self.target, self.is_far, self.received = target, is_far, 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self.listener.accept()
                far = socket.create_connection(("127.0.0.1", self.target))
                threading.Thread(target=self._pass, args=(near, far, False), daemon=True).start()
                threading.Thread(target=self._pass, args=(far, near, True), daemon=True).start()

    def _pass(self, source: socket.socket, target: socket.socket, counts: bool) -> None:
        with contextlib.suppress(OSError):
            while part := source.recv(1 << 20):
                self.received += len(part) if counts else 0
                if self.is_far:
                    time.sleep(len(part) / 100e6 if counts else 0.01)
                target.sendall(part)
            target.shutdown(socket.SHUT_WR)


class Daemons:
    """Starts `loghold serve` processes. Each has a data directory of its own, and a bucket called `data`."""

    def __init__(self, binary: str, home: pathlib.Path) -> None:
        self.binary, self.home = binary, home

    @contextlib.contextmanager
    def over(self, name: str, bucket: pathlib.Path) -> Iterator[int]:
        """Serves a directory, which stands for a remote store. Gives the port."""
        port = free_port()
        with running([*self._words(name, port), "--bucket", f"data={bucket}"], port):
            yield port

    @contextlib.contextmanager
    def behind(self, name: str, source: int) -> Iterator[tuple[int, int]]:
        """Serves another endpoint through a cache. Gives the port and the process id."""
        port = free_port()
        words = [*self._words(name, port), "--bucket", "data", "--source", f"http://127.0.0.1:{source}"]
        with running(words, port, **KEYS) as pid:
            yield port, pid

    def _words(self, name: str, port: int) -> list[str]:
        return [self.binary, "-q", "serve", "--s3", str(port), "--data-dir", f"{self.home}/{name}"]


def of_polars(port: int | None, local: pathlib.Path, key: str, query: str) -> None:
    options = {
        "aws_endpoint_url": f"http://127.0.0.1:{port}",
        "aws_access_key_id": "a",
        "aws_secret_access_key": "b",
        "aws_region": "us-east-1",
        "aws_allow_http": "true",
    }
    frame = polars.scan_parquet(local) if port is None else polars.scan_parquet(f"s3://data/{key}", storage_options=options)
    if query == "scan":
        frame.select(polars.all().count(), polars.col("hash").max().alias("h"), polars.col("address").max().alias("a")).collect()
    else:
        frame.filter(polars.col("n0") < 100).select("n0", "n1").collect()


def of_pyarrow(port: int | None, local: pathlib.Path, key: str, query: str) -> None:
    if port is None:
        dataset = pyarrow.dataset.dataset(str(local))
    else:
        files = pyarrow.fs.S3FileSystem(endpoint_override=f"127.0.0.1:{port}", scheme="http", region="us-east-1", anonymous=True)
        dataset = pyarrow.dataset.dataset(f"data/{key}", filesystem=files)
    if query == "scan":
        dataset.to_table()
    else:
        dataset.to_table(columns=["n0", "n1"], filter=pyarrow.dataset.field("n0") < 100)


# Each engine reads a file, either by its path or by its key in the bucket at a port.
Ask = Callable[[int | None, pathlib.Path, str, str], None]
ENGINES: dict[str, Ask] = {"polars": of_polars, "pyarrow": of_pyarrow}


@dataclasses.dataclass
class Figure:
    """Our median beside another one."""

    case: str
    ours: float
    other: float
    unit: str
    ratio: float
    quartiles: tuple[float, float]
    verdicts: tuple[str, ...] = ()

    def goal(self, *, ratio: float | None = None, ours: float | None = None, other: float | None = None) -> Figure:
        """Returns the figure with a verdict for each of its values that is given an upper bound."""
        bounds = [(self.ratio, ratio), (self.ours, ours), (self.other, other)]
        return dataclasses.replace(self, verdicts=tuple(at_most(value, bound) for value, bound in bounds if bound is not None))

    def line(self) -> str:
        low, high = self.quartiles
        return "; ".join([f"{self.case:48} {self.ratio:5}x ({low} to {high})  {self.ours} {self.unit}, beside {self.other}", *self.verdicts])


def ratio(name: str, ours: list[float], theirs: list[float], unit: str) -> Figure:
    ratios = sorted(our / their for our, their in zip(ours, theirs, strict=True))
    low, _, high = statistics.quantiles(ratios, n=4) if len(ratios) > 1 else ratios * 3
    medians = [round(statistics.median(times), 4) for times in (ours, theirs)]
    return Figure(name, medians[0], medians[1], unit, round(statistics.median(ratios), 2), (round(low, 2), round(high, 2)))


def in_turns(rounds: int, measures: dict[str, Callable[[], float]]) -> dict[str, list[float]]:
    """Runs each measure once a round, and reverses their order after each round. The first round does not
    count."""
    times: dict[str, list[float]] = {name: [] for name in measures}
    for turn in range(rounds + 1):
        for name in list(measures)[:: 1 if turn % 2 else -1]:
            taken = measures[name]()
            if turn:
                times[name].append(taken)
    return times


def timed(call: Callable[[], None]) -> float:
    began = time.perf_counter()
    call()
    return time.perf_counter() - began
