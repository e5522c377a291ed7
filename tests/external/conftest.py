"""The fixtures of all external tests: the program, servers that are stopped at the end, and directories that
stay if a test fails."""

import contextlib
import os
import pathlib
import random
import shutil
import socketserver
import subprocess
import tempfile
import warnings
from collections.abc import Iterator

import pytest
from moto.s3.models import s3_backends

import real_chunks
from hold import SEED, Hold
from origin import Origin
from own_network import raise_loopback
from servers import Garage, Moto, OtherMoto, S3sFs
from spoiled_bucket import Minio, Spoiler

# It compares results, so its failures must show both sides.
pytest.register_assert_rewrite("postgres_events")

# Python's servers let five connections wait, and reset further ones. A check of a store opens sixteen at once.
socketserver.TCPServer.request_queue_size = 1024

# The slowest files come first, so that no worker starts one of them at the end.
LONGEST_FIRST = ["test_packages", "test_page_fields", "test_page_logs", "test_guide", "test_generated_sql", "test_journal", "test_page_of_streams", "test_engine_versions", "test_page_dashboard", "test_page_search", "test_erasure", "test_stream_tables", "test_stream_recovery", "test_store_copies", "test_page_query", "test_containers", "test_file_systems"]


def pytest_collection_modifyitems(items):
    places = {name: place for place, name in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: places.get(item.path.stem, len(places)))


def pytest_configure(config):
    raise_loopback()
    config.addinivalue_line("markers", "alone: it bounds wall time, so nothing runs beside it")
    config.option.tbstyle = "short"
    # kafka-python would repeat these hundreds of times.
    config.addinivalue_line("filterwarnings", "ignore:(read|open)_text is deprecated:DeprecationWarning")
    config.addinivalue_line("markers", "waits: it mostly waits for a timer, so the suite runs it beside the CPU-bound tests")
    config.addinivalue_line("markers", "prove(part): the suite leaves it to this part of `cargo xtask prove`")


def pytest_terminal_summary(terminalreporter):
    """Prints each skipped test with its reason, so that nobody thinks that it has passed."""
    for report in terminalreporter.stats.get("skipped", []):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        terminalreporter.write_line(f"LEFT OUT: {report.nodeid}: {reason}", yellow=True, bold=True)
    if any(" is missing, so " in warning.message for warning in terminalreporter.stats.get("warnings", [])):
        terminalreporter.write_line("LEFT OUT: recorded data: the warnings name the missing files", yellow=True, bold=True)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if report.failed:
        item.stash[FAILED] = True
    return report


FAILED = pytest.StashKey[bool]()


@pytest.fixture(scope="session")
def binary():
    named = os.environ.get("LOGHOLD_BINARY")
    assert named, "LOGHOLD_BINARY must name the program; `cargo xtask test` sets it"
    path = pathlib.Path(named).resolve()
    assert os.access(path, os.X_OK), f"{path} is no program"
    return path


@pytest.fixture
def place(request):
    """Gives a directory that is removed if the test passes, and kept with its logs if it fails."""
    path = pathlib.Path(tempfile.mkdtemp(prefix="loghold-external-"))
    yield path
    if request.node.stash.get(FAILED, False):
        warnings.warn(f"{request.node.name} failed; its logs and data are in {path}", stacklevel=1)
    else:
        shutil.rmtree(path)


@pytest.fixture
def hold(binary, place):
    return Hold(binary, place / "data")


@pytest.fixture
def origin(place):
    server = Origin(place / "origin.log")
    yield server
    server.close()


@pytest.fixture(autouse=True)
def empty_moto() -> Iterator[None]:
    """All servers of moto in a process share their objects, so a test would find those of the tests before it."""
    yield
    s3_backends.reset()


@pytest.fixture
def moto():
    server = Moto()
    yield server
    server.close()


@pytest.fixture
def minio(place: pathlib.Path) -> Iterator[Spoiler]:
    """Gives MinIO behind a proxy that records requests. Use it to count or time them: moto serves one request at a time,
    so clients time out and retry under load."""
    with contextlib.closing(Minio(place / "minio")) as server, Spoiler(server) as proxy:
        yield proxy
        proxy.shutdown()


@pytest.fixture
def other_moto(place):
    server = OtherMoto(place / "other-moto")
    yield server
    server.close()


@pytest.fixture
def s3s_fs(place):
    if shutil.which("s3s-fs") is None:
        pytest.skip("s3s-fs is not on PATH")
    server = S3sFs(place / "s3s-fs")
    yield server
    server.close()


@pytest.fixture
def garage(place):
    if shutil.which("garage") is None:
        pytest.skip("garage is not on PATH")
    server = Garage(place / "garage")
    yield server
    server.close()


@pytest.fixture
def strace():
    """Gives the words to put before a command so that some of its system calls fail."""
    if shutil.which("strace") is None:
        pytest.skip("strace is not installed")

    def inject(call, what, when, trace="/dev/null", traced="write"):
        """The trace shows the order of the calls."""
        faults = ["-e", f"trace={call},{traced}", "-e", f"inject={call}:{what}:when={when}"]
        return ["strace", "-f", "-o", str(trace), *faults]

    probe = subprocess.run([*inject("fdatasync", "error=EIO", "1"), "true"], capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        pytest.skip(f"strace does not work here: {probe.stderr}")
    return inject


@pytest.fixture
def dice(request):
    """Gives random numbers. Their seed is printed if a test fails, and can be set in LOGHOLD_SEED."""
    print(f"LOGHOLD_SEED={SEED}")
    request.node.user_properties.append(("seed", SEED))
    return random.Random(SEED)


@pytest.fixture(scope="session")
def real_source():
    """Gives the real records, or made ones if they are missing."""
    return real_chunks.Source(real_chunks.find_records())
