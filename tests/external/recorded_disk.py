"""A block device that records every write and flush, can be made to fail, and shows what a crash may leave.

It is slow, and knows nothing of the stored data: it sees sectors, as a disk does. The device is a loop device
over one file of a FUSE file system. The server of that file system is this file, run as a program. It needs
root, but neither device mapper nor network block devices.

It assumes that a flush covers all earlier writes. Between two flushes, writes reach the disk in any order,
either whole or only some of their sectors. Only the superblock of ext4 is never torn. It does not simulate
disks that lie about flushes, sectors that are torn themselves, or writes at the same time as a flush, because
a loop device sends one request after the other.
"""

import ctypes
import errno
import os
import pathlib
import struct
import subprocess
import sys

import pytest

from file_systems import MAKE, missing_tool, run, unmount
from hold import IS_ROOT

SECTOR = 512
# Sectors that reach the disk only together with the one before. ext4 writes its superblock of 1024 bytes in
# place and outside of its journal, with a checksum at the end, and trusts the disk not to tear it. A disk
# with sectors of 4096 bytes never does. On any other disk a torn superblock could not be mounted, whatever
# the log did. XFS needs no such trust, because its superblock is one sector.
JOINED = {"ext4": range(1536, 2048)}
# The head of an entry in the record: type, offset, number of bytes. The bytes follow.
ENTRY = struct.Struct("<BQI")
WRITE, FLUSH = 1, 2
WRITE_BYTES_MAX = 1 << 20

# The kernel's interface, linux/fuse.h.
REQUEST = struct.Struct("<IIQQIIIHH")
ANSWER = struct.Struct("<IiQ")
GETATTR, OPEN, READ, STATFS, RELEASE, FSYNC, FLUSH_FILE, INIT = 3, 14, 15, 17, 18, 20, 25, 26
WRITE_FILE, SETATTR, FORGET, INTERRUPT, DESTROY, BATCH_FORGET = 16, 4, 2, 36, 38, 42
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1


class Server:
    """Answers the kernel's requests for one file, and records the writes and flushes."""

    def __init__(self, device, image, place):
        self.device, self.image = device, os.open(image, os.O_RDWR)
        self.record = os.open(place / "record", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.failing = str(place / "failing")
        self.bytes = os.fstat(self.image).st_size
        self.answers = {
            INIT: self.init,
            GETATTR: lambda _: struct.pack("<QII", 3600, 0, 0) + self.attributes(),
            SETATTR: lambda _: struct.pack("<QII", 3600, 0, 0) + self.attributes(),
            OPEN: lambda _: struct.pack("<QII", 1, DIRECT_IO, 0),
            READ: self.read,
            WRITE_FILE: self.write,
            FSYNC: self.flush,
            STATFS: lambda _: bytes(80),
            RELEASE: lambda _: b"",
            FLUSH_FILE: lambda _: b"",
        }

    def serve(self):
        while True:
            try:
                request = os.read(self.device, WRITE_BYTES_MAX + 8192)
            except OSError as error:
                if error.errno in (errno.ENOENT, errno.EINTR):
                    continue
                return  # ENODEV: the file system was unmounted.
            _, opcode, unique, *_ = REQUEST.unpack_from(request)
            if opcode in (FORGET, BATCH_FORGET, INTERRUPT):
                continue
            error, answer = 0, b""
            try:
                handle = self.answers.get(opcode)
                error, answer = (errno.ENOSYS, b"") if handle is None else (0, handle(request[REQUEST.size :]))
            except OSError as failed:
                error = failed.errno or errno.EIO
            try:
                os.write(self.device, ANSWER.pack(ANSWER.size + len(answer), -error, unique) + answer)
            except OSError as failed:
                if failed.errno != errno.ENOENT:
                    raise

    def init(self, _):
        flags, pages = BIG_WRITES | MAX_PAGES, WRITE_BYTES_MAX // 4096
        return struct.pack("<IIIIHHIIHHII24x", 7, 31, 1 << 17, flags, 16, 12, WRITE_BYTES_MAX, 1, pages, 0, 0, 0)

    def attributes(self):
        mode = 0o100600
        return struct.pack("<QQQQQQIIIIIIIIII", 1, self.bytes, self.bytes // 512, *[0] * 6, mode, 1, 0, 0, 0, 4096, 0)

    def read(self, body):
        _, offset, size = struct.unpack_from("<QQI", body)
        return os.pread(self.image, size, offset)

    def write(self, body):
        _, offset, size = struct.unpack_from("<QQI", body)
        self.fail()
        data = body[40 : 40 + size]
        os.pwrite(self.image, data, offset)
        os.write(self.record, ENTRY.pack(WRITE, offset, size) + data)
        return struct.pack("<II", size, 0)

    def flush(self, _):
        self.fail()
        os.write(self.record, ENTRY.pack(FLUSH, 0, 0))
        return b""

    def fail(self):
        if os.path.exists(self.failing):
            raise OSError(errno.EIO, "told to fail")


def serve(image, place):
    """Runs the program: mounts the file as `place`/device, reports that, and serves it until it is unmounted.
    """
    place = pathlib.Path(place)
    device = os.open("/dev/fuse", os.O_RDWR)
    options = f"fd={device},rootmode=100000,user_id=0,group_id=0,allow_other"
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(b"recorded", bytes(place / "device"), b"fuse", 0, options.encode()) != 0:
        sys.exit(f"a FUSE file system cannot be mounted: {os.strerror(ctypes.get_errno())}")
    print("mounted", flush=True)
    Server(device, image, place).serve()


class Record:
    """The writes and flushes until now, and the images that a power cut may leave."""

    def __init__(self, base, path, joined=range(0)):
        self.base, self.joined, self.entries, self.ends, self.flushes = base, joined, [], [], []
        data, at = path.read_bytes(), 0
        while at + ENTRY.size <= len(data):
            what, offset, size = ENTRY.unpack_from(data, at)
            at += ENTRY.size
            if what == FLUSH:
                self.flushes.append(len(self.entries))
            self.entries.append((what, offset, data[at : at + size]))
            at += size
            self.ends.append(at)

    def images(self, path, chosen, dice):
        """For each of these flushes, in order, creates an image with all earlier writes, and then one that
        also has some of the writes up to the next flush.

        Yields the number of the flush. Any of the later writes may be there, whole or only some of its
        sectors, because a disk writes unflushed data in any order. If a flush is chosen again, only the
        second image is made, with other writes.
        """
        durable = path.with_name("durable")
        copy(self.base, durable)
        done, last = 0, None
        for flush in chosen:
            self.apply(durable, self.entries[done : self.flushes[flush]])
            done = self.flushes[flush]
            following = self.flushes[flush + 1] if flush + 1 < len(self.flushes) else len(self.entries)
            for is_exact in (False,) if flush == last else (True, False):
                copy(durable, path)
                if not is_exact:
                    self.apply(path, some(self.entries[done:following], dice, self.joined))
                yield flush
            last = flush
        durable.unlink()

    def choose(self, count, dice):
        """Returns this many flushes, in order. If there are fewer, each is chosen at least once, and some
        again."""
        flushes = range(len(self.flushes))
        rounds, rest = divmod(count, len(flushes))
        return sorted([*flushes] * rounds + dice.sample(flushes, rest))

    def length_before(self, flush):
        """Returns the length of the record before this flush, or the whole length after the last flush."""
        if flush >= len(self.flushes):
            return self.ends[-1]
        return self.ends[self.flushes[flush]] - ENTRY.size

    @staticmethod
    def apply(path, entries):
        with open(path, "r+b", buffering=0) as image:
            for what, offset, data in entries:
                if what == WRITE:
                    image.seek(offset)
                    image.write(data)


class Promises:
    """The promises that a program made, each with the length of the record at that time. A flush within that
    length must have made the promise durable."""

    def __init__(self, disk):
        self.disk, self.noted = disk, []

    def note(self, promise):
        self.noted.append((self.disk.length(), promise))

    def kept_by(self, record, flush):
        """Returns the last promise that an image with this flush, but without the next, must keep, or `None`
        before the first."""
        limit = record.length_before(flush + 1)
        return max((promise for length, promise in self.noted if length <= limit), default=None)


def copy(source, target):
    done = run("cp", "--sparse=always", str(source), str(target))
    assert done.returncode == 0, done.stderr


def some(entries, dice, joined):
    """Returns some of these writes, and only some sectors of others. A sector in `joined` appears only with
    the one before."""
    share = dice.choice((0.1, 0.5, 0.9))
    for what, offset, data in entries:
        if what != WRITE or dice.random() > share:
            continue
        if dice.random() > 0.25:
            yield what, offset, data
            continue
        is_there = False
        for at in range(0, len(data), SECTOR):
            drawn = dice.random() < 0.5
            if offset + at not in joined:
                is_there = drawn
            if is_there:
                yield what, offset + at, data[at : at + SECTOR]


class RecordedDisk:
    """A mounted file system on such a device."""

    def __init__(self, place, kind, bytes):
        self.kind, self.place, self.mount_point = kind, place, place / "mount"
        self.base, self.image, self._device = place / "base", place / "image", place / "device"
        self.mount_point.mkdir()
        self._device.touch()
        with open(self.base, "wb") as image:
            image.truncate(bytes)
        made = run(*MAKE[kind], str(self.base))
        if made.returncode != 0:
            raise OSError(f"{MAKE[kind][0]} failed: {made.stderr}")
        copy(self.base, self.image)
        # Sparse, without the blocks of zeros that mkfs has written, because it is copied often.
        self.image.replace(self.base)
        copy(self.base, self.image)
        words = [sys.executable, __file__, str(self.image), str(place)]
        self.server = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        if self.server.stdout.readline() != "mounted\n":
            raise OSError(self.server.communicate()[1].strip())
        self.is_mounted = False
        self.mount()

    def mount(self):
        done = run("mount", "-o", "loop", "-t", self.kind, str(self._device), str(self.mount_point))
        if done.returncode != 0:
            raise OSError(f"a loop device over FUSE cannot be mounted: {done.stderr}")
        self.is_mounted = True

    def unmount(self):
        unmount(self.mount_point, self._device)
        self.is_mounted = False

    def length(self):
        """Returns the length of the record."""
        return (self.place / "record").stat().st_size

    def record(self):
        return Record(self.base, self.place / "record", JOINED.get(self.kind, range(0)))

    def fail(self):
        """Makes every write and flush fail from now on. Reads still work."""
        (self.place / "failing").touch()

    def heal(self):
        (self.place / "failing").unlink(missing_ok=True)

    def close(self):
        self.heal()
        if self.is_mounted:
            run("umount", str(self.mount_point))
        # The loop device releases the file when its last user does.
        run("umount", str(self._device))
        try:
            self.server.wait(10)
        except subprocess.TimeoutExpired:
            self.server.kill()
            run("umount", "-l", str(self._device))
        self.server.communicate()


class CrashImage:
    """A mounted image, as it is after a power cut."""

    def __init__(self, path, kind):
        self.path, self.kind, self.mount_point = path, kind, path.with_name("after")
        self.mount_point.mkdir(exist_ok=True)

    def __enter__(self):
        # The file system that this is an image of may still be mounted.
        options = "loop,nouuid" if self.kind == "xfs" else "loop"
        done = run("mount", "-o", options, "-t", self.kind, str(self.path), str(self.mount_point))
        assert done.returncode == 0, f"the file system itself does not survive: {done.stderr}"
        return self.mount_point

    def __exit__(self, *_):
        unmount(self.mount_point, self.path)


def recorded_disk(place, kind, bytes):
    """Skips the test, with a reason, if the machine does not allow it."""
    if not IS_ROOT:
        pytest.skip("loop mounts and FUSE need root")
    if missing := missing_tool(kind):
        pytest.skip(missing)
    try:
        return RecordedDisk(place, kind, bytes)
    except OSError as error:
        pytest.skip(str(error))


if __name__ == "__main__":
    serve(*sys.argv[1:])
