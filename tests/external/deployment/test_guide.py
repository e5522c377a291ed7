"""Runs the examples of the README, of the manual and of `cargo demo`, as a reader types them."""

import io
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator

import pyarrow
import pyarrow.parquet
import pytest

from hold import environment
from manual import ROOT, Example, examples, is_like, run
from servers import Moto
from stream_daemon import Daemon, idle_daemon  # noqa: F401 - a fixture

PAGES = sorted(str(page.relative_to(ROOT)) for page in ROOT.glob("docs/*.md") if examples(str(page)))


@pytest.fixture
def bucket(idle: Daemon) -> Iterator[None]:
    """Gives the reader the bucket `my-bucket` with one file of three rows, and its credentials."""
    server, file = Moto(), io.BytesIO()
    try:
        pyarrow.parquet.write_table(pyarrow.table({"n": [1, 2, 3]}), file)
        server.client().create_bucket(Bucket="my-bucket")
        server.put("my-bucket", "logs/a.parquet", file.getvalue())
        idle.environment |= {name.replace("ENDPOINT", "ENDPOINT_URL"): value for name, value in server.variables().items()}
        yield
    finally:
        # All servers of a process share their objects.
        for item in server.client().list_objects_v2(Bucket="my-bucket").get("Contents", []):
            server.client().delete_object(Bucket="my-bucket", Key=item["Key"])
        server.close()


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_of_a_page_print_what_it_shows(idle: Daemon, page: str, request: pytest.FixtureRequest) -> None:
    typed = examples(page)
    assert len(PAGES) > 12 and any(example.promised for example in typed)
    if any("my-bucket" in example.code for example in typed):
        request.getfixturevalue("bucket")
    run(idle, typed)


def test_the_readme_begins_like_the_guide() -> None:
    [first] = examples("README.md")
    _, same, *_ = examples("docs/guide.md")
    assert first == same and first.promised


@pytest.mark.usefixtures("bucket")
def test_the_example_of_the_bucket_cache_reads_through_the_cache(idle: Daemon) -> None:
    serve, export, query, *_ = examples("docs/bucket-cache.md")
    cached = Example("sh", "ls cache/.objects | grep -c '^[0-9a-f]*$'\n", "1")
    run(idle, [serve, export, query, cached])


def test_each_file_of_settings_in_the_manual_is_one(idle: Daemon) -> None:
    fences = [text for page in ROOT.glob("docs/*.md") for text in re.findall(r"^```toml\n(.*?)^```$", page.read_text(), re.DOTALL | re.MULTILINE)]
    files = [text for text in fences if tomllib.loads(text).keys() & {"seal", "apply"}]
    assert len(files) == 2
    for text in files:
        shown = idle.run("config", "show", "-o", "json", "--config", idle.file("loghold.toml", text.encode())).json()
        assert tomllib.loads(text).keys() <= {setting["name"] for setting in shown}


@pytest.mark.parametrize("has_curl", [True, False])
def test_the_demo_shows_the_first_commands_and_leaves_nothing_behind(idle: Daemon, has_curl: bool) -> None:
    temporary, tools = idle.place / "tmp", idle.place / "tools"
    temporary.mkdir()
    tools.mkdir()
    for name in ["sh", "env", "sed", "realpath", "mktemp", "mkfifo", "gzip", "cat", "rm"] + ["curl"] * has_curl:
        (tools / name).symlink_to(shutil.which(name) or name)
    # The demo must not obey the settings of a real daemon.
    variables = environment(HOME=str(idle.place / "home"), PATH=str(tools), TMPDIR=str(temporary), LOGHOLD_STREAMS_STORE=f"file://{temporary}/real")
    script = ROOT / "crates/loghold/tests/first-run.sh"
    done = subprocess.run(["sh", script, idle.binary], env=variables, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done
    answer = "count(*) sum(total) 1 19.99"
    assert is_like(f"… appended 3 records to clicks … {answer} … widened: kilos became double at record 3 …", done.stdout), done.stdout
    assert is_like("… loghold chunk find --data-dir worker orders 2 …/first_block=0/last_block=2/chunk=0x…", done.stdout), done.stdout
    assert list(temporary.iterdir()) == []
