"""Tests chunks that somebody removed by hand. Every command reports the same about them, and a hold that
follows a store fetches them again."""

import shutil

from hold import until
from swapped_chunks import CHUNKS, swapped_cache  # noqa: F401 - a fixture


def what_is_said(hold):
    """Returns how many chunks are ready according to `chunk ls`, `files` and `status`, and how many are away.
    """
    files = hold.run("files", "swapped", code=None).stdout.splitlines()
    status = hold.run("status", "-o", "json").json()["chunks"]
    return len(hold.ready()), len(files), status["ready"], status["away"]


def test_all_commands_agree_about_a_chunk_that_was_removed_by_hand(swapped):
    hold, _ = swapped
    [chunk] = hold.data_dir.glob("dataset_id=*/first_block=50")
    shutil.rmtree(chunk)
    assert len(hold.ready()) == CHUNKS - 1, "the first command already knows it"
    assert what_is_said(hold) == (CHUNKS - 1, CHUNKS - 1, CHUNKS - 1, 1)
    hold.run("apply", "--from", f"file://{hold.data_dir.parent}/store", "--blocks", "0..")
    assert what_is_said(hold) == (CHUNKS, CHUNKS, CHUNKS, 0)


def test_a_hold_that_follows_a_store_fetches_again_what_was_removed_by_hand(swapped):
    hold, _ = swapped
    following = hold.start("apply", "--from", f"file://{hold.data_dir.parent}/store", "--blocks", "0..", "--follow")
    try:
        until(lambda: hold.count_published() == CHUNKS, "the chunks are here")
        [chunk] = hold.data_dir.glob("dataset_id=*/first_block=50/*/*")
        [whole] = hold.data_dir.glob("dataset_id=*/first_block=40/*/*")
        shutil.rmtree(chunk)
        (whole / "rows.parquet").unlink()
        until(lambda: (chunk / "rows.parquet").exists() and (whole / "rows.parquet").exists(), "they are fetched again")
        until(lambda: what_is_said(hold) == (CHUNKS, CHUNKS, CHUNKS, 0), "nothing is away")
    finally:
        following.kill()
