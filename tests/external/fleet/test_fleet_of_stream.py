"""A worker of a fleet has each row of a stream once, and follows erasures and removals without a planner."""

import urllib.request

import pyarrow.parquet

from hold import until
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture
from stream_steps import sealed, send


def test_a_worker_has_no_replaced_row_and_notices_a_removal(idle: Daemon) -> None:
    idle.serve("--seal-after", "1ms", "--kafka", "off")
    send(idle, "orders", *range(1, 6))
    sealed(idle)
    store, worker = idle.ask("/v1/streams/orders")["store"], idle.place / "worker"
    idle.environment["LOGHOLD_SIGN_EVERY"] = "1s"
    idle.start("serve", "--data-dir", worker, "--fleet", store, "--s3", "127.0.0.1:9001", "--http", "127.0.0.1:9701")
    planner = idle.start("fleet", "run", "--fleet", store, "--every", "300ms")

    def at_worker() -> list[int]:
        """Reads the directory, as the macros do."""
        files = [file for file in worker.glob("dataset_id=*/*/*/chunk=*/records.parquet") if not (worker / ".hidden" / file.parent.name[6:]).exists()]
        try:
            return sorted(n for file in files for n in pyarrow.parquet.ParquetFile(file).read(["n"])["n"].to_pylist())
        except FileNotFoundError:
            return [0]

    until(lambda: at_worker() == [1, 2, 3, 4, 5], "the worker has the rows")
    idle.run("stream", "erase", "orders", "--yes", stdin=b"1")
    until(lambda: at_worker() == [2, 3, 4, 5], "the worker has only the new chunk")
    planner.kill()
    idle.run("stream", "erase", "orders", "--yes", stdin=b"2")
    until(lambda: 2 not in at_worker(), "the erased row has left the worker")
    idle.run("stream", "rm", "orders", "--yes")

    def metrics() -> str:
        with urllib.request.urlopen("http://127.0.0.1:9701/metrics") as answer:
            return str(answer.read().decode())

    until(lambda: 'loghold_condition{code="fleet_store_gone"} 1' in metrics(), "the worker says that its store is gone")
