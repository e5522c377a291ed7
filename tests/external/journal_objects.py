"""Looks into the objects of a journal, whose long extents are compressed."""

import contextlib
import re

import zstandard


def unpacked(body: bytes) -> bytes:
    """Returns an object, and after it what its compressed extents contain."""
    found = [body]
    for frame in re.finditer(re.escape(zstandard.FRAME_HEADER), body) if body.startswith(b"LOGHJRN1") else ():
        # Other bytes may begin like a frame.
        with contextlib.suppress(zstandard.ZstdError):
            found.append(zstandard.ZstdDecompressor().decompressobj().decompress(body[frame.start() :]))
    return b"".join(found)
