"""Tests that no query fails or returns a wrong row, while its files are replaced, removed, evicted and
fetched again, the daemon is restarted and killed, and a fifth of the bucket's answers are wrong."""

import http.client
import http.server
import random
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.request

import pyarrow
import pyarrow.parquet
import pytest

from engines import Engines
from hold import Hold, environment, number_of, repetitions, until
from servers import REGION
from serving import Serving

SECONDS = number_of("LOGHOLD_MOVES_SECONDS", repetitions(6, 20))
FILES, ROWS = 6, 30_000


class Faulty:
    """A proxy for an S3 server. One answer in five is an error, late, or cut off. If `faults` is given, it
    has the faults of the first answers, in order."""

    def __init__(self, endpoint, seed, faults=None):
        behind = endpoint.removeprefix("http://")
        dice = random.Random(seed)

        def next_fault():
            if faults is not None:
                return faults.pop(0) if faults else None
            return dice.choice(["busy", "broken", "late", "cut"]) if dice.random() < 0.2 else None

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_):
                pass

            def do_GET(self):
                fault = next_fault()
                if fault in ("busy", "broken"):
                    self.send_response(503 if fault == "busy" else 500)
                    self.send_header("Content-Length", "0")
                    self.end_headers()
                    return
                if fault == "late":
                    time.sleep(0.2)
                connection = http.client.HTTPConnection(behind)
                connection.request(self.command, self.path, headers=dict(self.headers))
                answer = connection.getresponse()
                body = answer.read()
                self.send_response(answer.status)
                for name, value in answer.getheaders():
                    if name.lower() not in ("connection", "date", "server", "transfer-encoding"):
                        self.send_header(name, value)
                self.end_headers()
                if fault == "cut" and body:
                    self.wfile.write(body[: len(body) // 2])
                    self.close_connection = True
                else:
                    self.wfile.write(body)
                connection.close()

            do_HEAD = do_GET

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        # Clients disconnect when they are killed.
        self._server.handle_error = lambda *_: None
        self._server.daemon_threads = True
        self.endpoint = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self):
        self._server.shutdown()
        self._server.server_close()


def write_layout(path, number, layout):
    """Writes the same rows in another order and with other row groups. So mixed bytes of two versions are
    either no table or a wrong one. `test_copy_versions.py` has files whose offsets repeat."""
    path.parent.mkdir(parents=True, exist_ok=True)
    rows = list(range(number * ROWS, (number + 1) * ROWS))
    random.Random(layout).shuffle(rows)
    table = pyarrow.table({"n": rows, "text": [f"{n * 2654435761 % 2**32:032x}" for n in rows]})
    pyarrow.parquet.write_table(table, path, row_group_size=ROWS // (2 + layout % 5) + layout, compression="none")


def test_a_list_that_breaks_off_is_asked_for_again(binary, moto, place):
    (place / "files").mkdir()
    (place / "files/a").write_bytes(b"a")
    # The servers share their buckets with those of other tests.
    moto.upload("lists", place / "files")
    faults = ["cut", "busy", "cut", "cut", "cut"]
    faulty = Faulty(moto.endpoint, 0, faults)
    hold = Hold(binary, place / "data", {"AWS_ALLOW_HTTP": "true", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"})
    serving = Serving(hold, None, "--source", faulty.endpoint, "--bucket", "lists")
    with urllib.request.urlopen(f"http://{serving.address}/lists?list-type=2") as answer:
        assert answer.read().count(b"<Key>") == 1 and faults == []
    assert serving.stop().code == 0
    faulty.close()


def test_no_query_fails_because_data_moves(binary, moto, place, dice):
    for number in range(FILES):
        write_layout(place / f"files/set/{number}.parquet", number, 0)
    moto.upload("data", place / "files")
    faulty = Faulty(moto.endpoint, dice.randrange(2**32))
    hold = Hold(binary, place / "data")
    variables = environment(AWS_ALLOW_HTTP="true", AWS_ACCESS_KEY_ID="a", AWS_SECRET_ACCESS_KEY="b", AWS_REGION=REGION)

    # As under systemd, the socket outlives the daemon.
    listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
    address = f"127.0.0.1:{listener.getsockname()[1]}"
    words = [str(binary), "--data-dir", str(hold.data_dir), "-q", "serve", "--source", faulty.endpoint, "--bucket", "data"]

    def start():
        # The socket is descriptor 3 there.
        shell = f'exec 3<&{listener.fileno()}; LISTEN_FDS=1 LISTEN_PID=$$ exec "$@"'
        with open(place / "log", "ab") as log:
            return subprocess.Popen(
                ["bash", "-c", shell, "bash", *words, "--cache-size", "64MiB"],
                env=variables,
                pass_fds=[listener.fileno()],
                stdout=subprocess.DEVNULL,
                stderr=log,
            )

    daemon = start()
    until(lambda: daemon.poll() is not None or (hold.data_dir / ".ask").exists(), "the daemon answers")
    engines = Engines(address)
    wanted = (FILES * ROWS, sum(range(FILES * ROWS)))
    failures, asked = [], dict.fromkeys(engines.names, 0)
    stop = threading.Event()

    def query(name):
        while not stop.is_set():
            try:
                found = engines.ask(name, "data/set", "n")
                assert found == wanted, found
            except BaseException as error:  # noqa: BLE001
                failures.append(f"{time.strftime('%X')} {name}: {type(error).__name__}: {str(error)[:600]}")
            asked[name] += 1

    try:
        # Everything is read once, because a file that is not in the cache yet can be replaced at any time.
        for name in engines.names:
            assert engines.ask(name, "data/set", "n") == wanted, name
        threads = [threading.Thread(target=query, args=(name,)) for name in engines.names]
        for thread in threads:
            thread.start()
        end, layout = time.monotonic() + SECONDS, 0
        # By the sixth layout, the daemon has been both stopped and killed.
        while time.monotonic() < end or layout < 6:
            layout += 1
            number = dice.randrange(FILES)
            write_layout(place / f"files/set/{number}.parquet", number, layout)
            moto.put("data", f"set/{number}.parquet", (place / f"files/set/{number}.parquet").read_bytes())
            stop.wait(dice.uniform(0.1, 1))
            if layout % 3 == 0:
                daemon.send_signal(signal.SIGTERM if layout % 2 else signal.SIGKILL)
                daemon.wait(40)
                daemon = start()
        stop.set()
        for thread in threads:
            thread.join(90)
    finally:
        stop.set()
        daemon.send_signal(signal.SIGTERM)
        assert daemon.wait(40) == 0
        faulty.close()
        listener.close()
    print(f"queries: {asked}; versions: {layout}", file=sys.stderr)
    assert not failures, "\n".join([f"{len(failures)} of {asked}", *failures[:8], (place / "log").read_text()[-2000:]])
    assert min(asked.values()) > 0


@pytest.mark.prove(part="large cases")
def test_a_query_that_begins_gets_what_the_bucket_has(binary, moto, place, dice):
    """The rows contain the version, and there are as many rows as the version says. The column to read is
    random."""

    def write(version):
        rows = 20_000 + version
        table = pyarrow.table({name: pyarrow.array([version] * rows, pyarrow.int64()) for name in "abc"})
        (place / "files/new").mkdir(parents=True, exist_ok=True)
        pyarrow.parquet.write_table(table, place / "files/new/a.parquet", compression="none", use_dictionary=False)
        moto.put("fresh", "new/a.parquet", (place / "files/new/a.parquet").read_bytes())
        written.append(time.monotonic())

    (place / "empty").mkdir()
    moto.upload("fresh", place / "empty")
    written, wrong, asked = [], [], dict.fromkeys(Engines("").names, 0)
    write(0)
    serving = Serving(Hold(binary, place / "data"), moto, "--bucket", "fresh")
    engines, stop = Engines(serving.address), threading.Event()
    # A list downloads nothing that nobody reads, so the first version could be lost between a list and the first read.
    assert engines.ask("datafusion", "fresh/new", "a") == (20_000, 0)

    def query(name, dice):
        while not stop.is_set():
            began = time.monotonic()
            least = sum(1 for at in written if at <= began - 2) - 1
            try:
                rows, total = engines.ask(name, "fresh/new", dice.choice("abc"))
                version = rows - 20_000
                assert total == rows * version, f"two versions in one answer: {rows} rows, {total}"
                assert version >= least, f"version {version}, and the bucket had {least} two seconds before"
            except BaseException as error:  # noqa: BLE001
                wrong.append(f"{name}: {type(error).__name__}: {str(error)[:600]}")
            asked[name] += 1

    threads = [threading.Thread(target=query, args=(name, random.Random(dice.random()))) for name in engines.names]
    for thread in threads:
        thread.start()
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        stop.wait(dice.uniform(0.2, 2))
        write(len(written))
    stop.set()
    for thread in threads:
        thread.join(90)
    assert serving.stop().code == 0
    assert not wrong, "\n".join([f"{len(wrong)} of {asked}, {len(written)} versions", *wrong[:8]])
    assert min(asked.values()) > 0
