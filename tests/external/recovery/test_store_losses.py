"""A store has lost a manifest or a list of columns. No program takes it for a smaller store, or for none."""

import pathlib
import shutil
import time

import pytest

from hold import until
from own_network import network  # noqa: F401 - a fixture
from streaming import Streaming, streaming  # noqa: F401 - a fixture


def seal(stream: Streaming, rows: int, store: pathlib.Path) -> list[pathlib.Path]:
    """Seals chunks of five rows, and returns their manifests."""
    stream.write_plan(records=5, store=store.as_uri())
    stream.append(*({"n": n} for n in range(rows)))
    stream.seal()
    return sorted(store.glob("manifests/0*"))


def test_a_store_without_its_first_manifest_keeps_its_name(stream: Streaming) -> None:
    bucket = stream.place / "bucket"
    first = seal(stream, 15, bucket / "z")[0]
    stream.serve_alone("--bucket", f"bucket={bucket}")
    assert stream.rows("d.t") == 15
    stream.stop()
    aside = first.rename(stream.place / "aside")
    seal(Streaming(stream.hold.binary, stream.place / "other"), 5, bucket / "a")
    stream.serve_alone("--bucket", f"bucket={bucket}")
    assert [stream.has("d.t") for _ in range(3)] == [False] * 3
    stream.expect("table_failing")
    aside.rename(first)
    stream.expect()
    assert (stream.rows("d.t"), stream.rows("bucket_d.t")) == (15, 5)


def test_the_loss_of_the_newest_manifest_stops_everybody_until_it_is_accepted(stream: Streaming) -> None:
    newest, url = seal(stream, 15, stream.store)[-1], stream.store.as_uri()
    newest.unlink()
    for words in (("find", url, "12"), ("fleet", "run", "--fleet", url)):
        assert newest.name in stream.hold.run(*words, code=5).stderr
    stream.serve_alone("--bucket", f"bucket={stream.store}")
    assert not stream.has("d.t")
    assert newest.name in stream.hold.run("store", "accept-loss", url, "--yes").stdout
    assert stream.rows("d.t") == 10
    stream.hold.run("store", "continue", "--plan", stream.plan, "--log", stream.log, "--force")
    stream.seal()
    assert stream.rows("d.t") == 15


def test_a_lost_list_of_columns_is_not_called_nothing(stream: Streaming) -> None:
    seal(stream, 5, stream.store)
    (stream.store / "manifests/columns-1.json").unlink()
    said = stream.hold.run("store", "accept-loss", stream.store.as_uri(), "--yes", code=5).stderr
    assert "columns-1.json" in said and "backup" in said


@pytest.mark.waits
def test_a_follower_keeps_failing_while_it_tries_again(stream: Streaming) -> None:
    bucket = stream.in_bucket(records=5)
    stream.append(*({"n": n} for n in range(15)))
    stream.seal()
    bucket.minio.put("bucket", f"{stream.place.name}/manifests/{2:020}.json", b"damaged")
    stream.config.write_text(f'[[apply]]\nfrom = "s3://bucket/{stream.place.name}"\n')
    stream.serve_alone("--allow-private")
    stream.expect("job_failing")
    end = time.monotonic() + 60
    while stream.said().count("and restarts in") < 2:
        assert stream.troubles() == {"job_failing"} and time.monotonic() < end


def test_a_damaged_table_of_another_daemon_is_told_until_it_is_mended(stream: Streaming) -> None:
    (store := stream.place / "shared").mkdir()
    stream.serve_alone(stream.place / "eu", "--store", store, "--namespace", "eu", "--seal-after", "1ms", "--kafka", "off")
    stream.operator.ask("/v1/streams/a/records", 201, "POST", '{"n":1}')
    until((store / "eu/a/epochs/recent").exists, "the first epoch has begun")
    stream.stop()
    assert (store / "eu").stat().st_mode & 0o077 == 0
    # An earlier program does not say where it listens, so its tables are served from the store.
    max(store.glob("_claims/eu/*.json")).write_text('{"owner":"1","place":"elsewhere"}')
    epoch = max(store.glob("eu/a/epochs/0*"))
    whole = shutil.copy(epoch, stream.place / "whole")
    epoch.write_text("damaged")
    stream.serve_alone(stream.place / "us", "--store", store, "--namespace", "us", "--kafka", "off")
    assert not stream.has("eu.a")
    stream.expect("table_failing")
    shutil.copy(whole, epoch)
    stream.expect()
    assert stream.rows("eu.a") == 1
