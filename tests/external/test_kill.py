"""Kills and interrupts the program. Afterwards every listed chunk is complete, and fetched bytes are used.

The kills come at random times and byte counts. The seed is printed.
"""

import pathlib
import re
import signal
import subprocess

import pytest

from hold import Contents, descriptor, file_bytes, number_of, repetitions, write_descriptors

KILLS = number_of("LOGHOLD_KILLS", repetitions(6, 20))
CHUNKS, FILE_BYTES_MAX = 12, 1 << 20
SEGMENT_BYTES = 1 << 20
# More than the two ends of a loopback connection can buffer by default on Linux.
SOCKET_BYTES_MAX = 16 << 20
# Bytes are written in pieces of this length.
GATHERED_BYTES_MAX = 2 << 20


def serve(origin, dice, chunks=CHUNKS):
    """Serves chunks of one to three files, with random bytes and lengths."""
    descriptors, contents = [], Contents()
    for index in range(chunks):
        parts = {f"part{part}.parquet": file_bytes(dice, FILE_BYTES_MAX) for part in range(dice.randint(1, 3))}
        urls = {name: origin.put(f"{index}/{name}", data) for name, data in parts.items()}
        one = descriptor("kills", index, index + 1, urls)
        for name, data in parts.items():
            contents.add(one["id"], name, data)
        descriptors.append(one)
    return descriptors, contents


def test_a_killed_get_never_leaves_a_wrong_chunk_and_the_last_one_has_them_all(hold, origin, place, dice):
    kills, rounds = 0, 0
    while kills < KILLS:
        rounds += 1
        # A complete hold would test nothing more, so the next round starts with new files.
        hold.data_dir = place / f"data{rounds}"
        descriptors, contents = serve(origin, dice)
        names = write_descriptors(place / f"chunks{rounds}.jsonl", descriptors)
        total = sum(len(origin.files[f"/{index}/{name}"]) for index, one in enumerate(descriptors) for name in one["files"])
        reported = set()
        for _ in range(KILLS):
            running = hold.start("-v", "--limit-rate", "64MiB/s", "chunk", "get", names)
            if dice.random() < 0.7:
                origin.alarm(dice.randrange(1, total), lambda: running.signal(signal.SIGKILL))
            else:
                try:
                    running.process.wait(dice.uniform(0, 0.4))
                except subprocess.TimeoutExpired:
                    running.signal(signal.SIGKILL)
            code = running.ended().code
            origin.forget_alarms()
            reported |= set(running.reported())
            listed = contents.check_listed(hold)
            assert reported <= listed, "a chunk was reported ready and is gone"
            if code == 0:
                break
            assert code == -signal.SIGKILL, running.ended()
            kills += 1
        hold.run("chunk", "get", names)
        assert contents.check_listed(hold) == contents.ids()
        assert hold.run("chunk", "verify", "-o", "json").json() == []
        assert not list((hold.data_dir / ".staging").iterdir()), "something is staged though all is there"


def test_a_killed_rm_leaves_chunks_whole_or_gone(hold, origin, place, dice):
    descriptors, contents = serve(origin, dice)
    names = write_descriptors(place / "chunks.jsonl", descriptors)
    for _ in range(max(2, KILLS // 5)):
        hold.run("chunk", "get", names)
        running = hold.start("chunk", "rm", "--dataset", "kills")
        try:
            running.process.wait(dice.uniform(0, 0.1))
        except subprocess.TimeoutExpired:
            running.signal(signal.SIGKILL)
        if running.ended().code == 0:
            assert contents.check_listed(hold) == set()
        else:
            contents.check_listed(hold)


def test_a_second_copy_is_refused_with_the_pid_of_the_first(hold, origin, place, dice):
    descriptors, _ = serve(origin, dice, chunks=2)
    gated = next(iter(descriptors[1]["files"]))
    origin.gate(f"1/{gated}")
    names = write_descriptors(place / "chunks.jsonl", descriptors)
    first = hold.start("-v", "chunk", "get", names)
    try:
        origin.wait_at_gate(f"1/{gated}")
        for words in (["chunk", "get", names], ["chunk", "rm", descriptors[0]["id"]]):
            second = hold.run(*words, code=8)
            assert re.search(rf"\b{first.pid}\b", second.stderr), f"the pid {first.pid} is not told:\n{second}"
        listed = hold.run("chunk", "ls", "-o", "json").json()
        assert [chunk["id"] for chunk in listed] == [descriptors[0]["id"]], "who only looks sees what is ready"
        origin.open_gate(f"1/{gated}")
        assert first.ended().code == 0, "the second copy disturbed the first"
    finally:
        first.kill()


@pytest.mark.parametrize("what", ["unlocked", "moved"])
def test_a_hold_that_is_no_longer_its_own_is_neither_shared_nor_told_whole(hold, origin, place, dice, what):
    """Somebody deletes the lock file of a running hold, or moves its directory away."""
    descriptors, _ = serve(origin, dice, chunks=2)
    gated = next(iter(descriptors[1]["files"]))
    origin.gate(f"1/{gated}")
    names = write_descriptors(place / "chunks.jsonl", descriptors)
    first = hold.start("-v", "chunk", "get", names)
    try:
        origin.wait_at_gate(f"1/{gated}")
        if what == "unlocked":
            (hold.data_dir / "LOCK").unlink()
            hold.run("chunk", "rm", descriptors[0]["id"], code=8)
        else:
            hold.data_dir.rename(place / "elsewhere")
        origin.open_gate(f"1/{gated}")
        done = first.ended()
        assert (done.code == 0) == (what == "unlocked"), done
        assert what == "unlocked" or "moved away" in done.stderr, done
    finally:
        first.kill()


@pytest.mark.parametrize("number, code", [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
def test_an_interrupt_keeps_what_was_fetched_and_the_next_run_asks_for_the_rest_only(hold, origin, place, dice, number, code):
    data = dice.randbytes(64 << 20)
    urls = {"blocks.parquet": origin.put("big", data)}
    one = descriptor("interrupts", 0, 10, urls)
    contents = Contents()
    contents.add(one["id"], "blocks.parquet", data)
    names = write_descriptors(place / "chunks.jsonl", [one])
    # One connection, because bytes in its socket buffer at the interrupt were sent but not received.
    running = hold.start("chunk", "get", "-o", "json", "--connections", "1", "--limit-rate", "64MiB/s", names)
    sent = len(data) * 3 // 4
    origin.alarm(sent, lambda: running.signal(number))
    run = running.ended()
    assert run.code == code, run
    assert "stopped" in run.stderr and "run the same command again" in run.stderr, run
    kept = run.json()[0]["bytes"]
    assert 0 < kept < len(data), run
    assert contents.check_listed(hold) == set()

    before = origin.sent_bytes
    hold.run("chunk", "get", names)
    resumed = origin.sent_bytes - before
    assert contents.check_listed(hold) == contents.ids()
    assert resumed <= len(data) - kept + SEGMENT_BYTES, f"{kept} bytes were kept, yet {resumed} of {len(data)} came again"
    lost_max = SOCKET_BYTES_MAX + GATHERED_BYTES_MAX + SEGMENT_BYTES
    assert kept >= sent - lost_max, f"only {kept} bytes were kept of {sent}"
    log = pathlib.Path(place / "origin.log").read_text(encoding="utf-8")
    assert "bytes=" in log, "nothing was asked for by range"
