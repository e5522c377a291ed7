"""Tests a full disk. The program reports it, ends with an exit code of its own, and continues once there is
room."""

import pytest

from file_systems import loop_file_system
from hold import Contents, Hold, descriptor, write_descriptors

# The program keeps this much free on each disk.
FREE_BYTES_MIN = 1 << 30
FILE_BYTES = 2 << 20
CHUNKS = 6


@pytest.fixture
def file_system(place):
    # On a disk of less than ten times `FREE_BYTES_MIN` it would keep less free. The image is sparse.
    made = loop_file_system(place, "ext4", 12 << 30)
    yield made
    made.close()


def serve(origin, dice, place):
    descriptors, contents = [], Contents()
    for index in range(CHUNKS):
        data = dice.randbytes(FILE_BYTES)
        one = descriptor("full", index, index + 1, {"blocks.parquet": origin.put(str(index), data)})
        contents.add(one["id"], "blocks.parquet", data)
        descriptors.append(one)
    return descriptors, contents, write_descriptors(place / "chunks.jsonl", descriptors)


def test_downloads_stop_before_the_reserve_and_go_on_after_room_was_made(binary, file_system, origin, place, dice):
    _, contents, names = serve(origin, dice, place)
    hold = Hold(binary, file_system.mount_point / "data")
    file_system.leave_free(FREE_BYTES_MIN + 3 * FILE_BYTES)
    run = hold.run("chunk", "get", names, code=7)
    assert "not enough disk space" in run.stderr and "hint: free some disk space" in run.stderr, run
    assert str(hold.data_dir) in run.stderr, f"which disk is full is not told:\n{run}"
    assert file_system.free_bytes() >= FREE_BYTES_MIN, "the reserve was used up"
    listed = contents.check_listed(hold)
    assert listed < contents.ids()
    file_system.give_room()
    hold.run("chunk", "get", names)
    assert contents.check_listed(hold) == contents.ids()


def test_a_disk_that_others_fill_to_the_last_block_loses_nothing_and_still_removes(binary, file_system, origin, place, dice):
    descriptors, contents, names = serve(origin, dice, place)
    hold = Hold(binary, file_system.mount_point / "data")
    hold.run("chunk", "get", write_descriptors(place / "first.jsonl", descriptors[:1]))
    last = str(CHUNKS - 1)
    origin.gate(last, after_bytes=FILE_BYTES // 2)
    running = hold.start("-v", "chunk", "get", "--patience", "2s", names)
    try:
        origin.wait_at_gate(last)
        # Nobody else can take the space that a download has reserved. Apart from that, no block is left.
        file_system.leave_none()
        origin.open_gate(last)
        run = running.ended()
    finally:
        running.kill()
    # The code is 0 if the last chunk had all of its space before the disk was full.
    assert run.code in (0, 7), run
    assert run.code == 0 or "not enough disk space" in run.stderr or "No space left on device" in run.stderr, run
    reported = set(running.reported())
    # Chunks are listed and found even if no block can be written.
    assert reported <= contents.check_listed(hold)
    file_system.give_room()
    hold.run("chunk", "get", names)
    assert contents.check_listed(hold) == contents.ids()
    hold.run("chunk", "rm", "--dataset", "full")
    assert contents.check_listed(hold) == set()
