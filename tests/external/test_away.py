"""Tests parts of a data directory that disappear and return: moved directories, mounts that appear late,
layers of a container's image."""

import os
import shutil
import subprocess

import pytest

from hold import Contents, Hold, descriptor, until, write_descriptors
from serving import expect
from serving import Operator
from chunks_page import browser, opened
from serving import Serving
from file_systems import mounted

__all__ = ["browser"]

FILE_BYTES = 30_000
CHUNKS = 4


@pytest.fixture
def filled(hold, origin, place, dice):
    """Returns a hold with some chunks of two files each."""
    descriptors, contents = [], Contents()
    for index in range(CHUNKS):
        one = descriptor("away", index, index + 1, {})
        for name in ("blocks.parquet", "logs.parquet"):
            data = dice.randbytes(FILE_BYTES)
            one["files"][name] = origin.put(f"{index}/{name}", data)
            contents.add(one["id"], name, data)
        descriptors.append(one)
    hold.run("chunk", "get", write_descriptors(place / "chunks.jsonl", descriptors))
    assert contents.check_listed(hold) == contents.ids()
    return descriptors, contents


def dataset_dir(hold):
    return next(hold.data_dir.glob("dataset_id=*"))


def look_around(hold):
    """Runs the commands that people and scripts run while something is missing."""
    hold.run("chunk", "find", "away", "1", code=3)
    hold.run("chunk", "verify", code=None)
    for words in (("ls",), ("files", "away"), ("verify",), ("ls",)):
        hold.run("chunk", *words, code=None)


def test_a_dataset_that_is_moved_away_and_back_loses_no_file(hold, filled):
    _, contents = filled
    home, away = dataset_dir(hold), hold.data_dir.parent / "elsewhere"
    for is_link in (False, True):
        home.rename(away)
        if is_link:
            home.symlink_to(away)
        look_around(hold)
        assert not hold.ready()
        if is_link:
            home.unlink()
        away.rename(home)
        assert contents.check_listed(hold) == contents.ids(), f"behind a link: {is_link}"


def test_a_mount_that_comes_late_brings_all_its_chunks(hold, filled, origin, place, dice):
    _, contents = filled
    home, disk = dataset_dir(hold), place / "disk"
    home.rename(disk)
    home.mkdir()
    look_around(hold)
    with mounted("--bind", str(disk), str(home)):
        assert contents.check_listed(hold) == contents.ids()
        # Nothing can be moved there from the staging directory. The program reports that, and does not fetch
        # the chunk again and again.
        urls = {"blocks.parquet": origin.put("late", dice.randbytes(FILE_BYTES))}
        late = write_descriptors(place / "late.jsonl", [descriptor("away", 90, 91, urls)])
        refused = hold.run("chunk", "get", late, code=None)
        assert refused.code != 0 and "different mount" in refused.stderr, refused
        # Damaged files are put aside on their own mount, and removals work in place.
        first, *others = sorted(contents.ids())
        hold.run("chunk", "rm", first)
        assert set(hold.ready()) == set(others)
    assert not hold.ready()


def test_a_hold_in_a_container_image_is_removed_from_and_healed(binary, hold, filled, place):
    _, contents = filled
    upper, work, merged = (place / name for name in ("upper", "work", "merged"))
    for directory in (upper, work, merged):
        directory.mkdir()
    layers = f"lowerdir={hold.data_dir},upperdir={upper},workdir={work}"
    with mounted("-t", "overlay", "overlay", "-o", layers, str(merged)):
        image = Hold(binary, merged)
        removed, damaged, *others = sorted(contents.ids())
        image.run("chunk", "rm", removed)
        path = image.ready()[damaged]["path"]
        with open(f"{path}/blocks.parquet", "r+b") as file:
            file.write(b"not what was published")
        assert "healed" in image.run("chunk", "verify").stdout
        assert contents.check_listed(image) == {damaged, *others}
        aside = list((merged / ".quarantine").iterdir())
        assert len(aside) == 1 and len(os.listdir(aside[0])) == 3, "the damaged chunk is kept whole"
        shutil.rmtree(aside[0])
    assert contents.check_listed(hold) == contents.ids(), "the image itself is as it was"


@pytest.mark.waits
def test_a_disk_that_is_not_mounted_at_the_start_is_away_and_its_chunks_are_not_fetched_again(binary, place, origin, dice, browser):
    point, first = place / "disk", place / "first"
    point.mkdir()
    hold = Hold(binary, first)
    words = ("--data-dir", str(point / "hold"))
    chunks = []
    for index in range(CHUNKS):
        data = dice.randbytes(FILE_BYTES)
        chunks.append(descriptor("blocks", index, index + 1, {"a.parquet": origin.put(f"{index}/a.parquet", data)}))
    listed = write_descriptors(place / "chunks.jsonl", chunks)
    image = place / "image"
    subprocess.run(["truncate", "-s", "2G", image], check=True)
    subprocess.run(["mkfs.ext4", "-q", image], check=True)
    with mounted("-o", "loop", str(image), str(point)):
        # All chunks go to the other disk, because this one must keep nearly all of its space free.
        hold.run(*words, "chunk", "get", listed)
        there = sorted(path.name for path in (point / "hold").glob("dataset_id=*/*"))
    before = hold.run(*words, "chunk", "ls", code=None)
    assert before.code != 0, before
    refused = hold.run(*words, "chunk", "get", listed, code=3)
    assert "not mounted" in refused.stderr and not any(point.iterdir()), refused

    serving = Serving(hold, None, "--http", "0", "--data-dir", first, *words)
    operator = Operator(serving)
    operator.page = opened(browser, serving)
    expect(hold, operator, "disk_away")
    assert "not mounted" in operator.ask("/readyz", 503)
    assert not any(point.iterdir()), "nothing is written into an empty mount point"
    with mounted("-o", "loop", str(image), str(point)):
        until(lambda: operator.ask("/v1/status")["troubles"] == [], "the disk to be seen")
        until(lambda: operator.open("/readyz").status == 200, "the chunks to be known")
        assert len(operator.ask("/v1/chunks")["chunks"]) == CHUNKS
        assert sorted(path.name for path in (point / "hold").glob("dataset_id=*/*")) == there
        # The disk is detached under the running daemon, and comes back.
        subprocess.run(["umount", "--lazy", point], check=True)
        try:
            expect(hold, operator, "disk_away")
            assert not any(str(point) in str(chunk) for chunk in operator.ask("/v1/chunks")["chunks"])
        finally:
            subprocess.run(["mount", "-o", "loop", image, point], check=True)
        expect(hold, operator)
        assert serving.stop().code == 0
    # A new disk at the same place starts empty.
    subprocess.run(["mkfs.ext4", "-q", "-F", image], check=True)
    with mounted("-o", "loop", str(image), str(point)):
        hold.run(*words, "chunk", "get", listed)
