"""File systems on loop devices, for one test each. They can be cut off as by a power failure, and filled to
the last block."""

import contextlib
import errno
import fcntl
import os
import shutil
import struct
import subprocess

import pytest

from hold import IS_ROOT, until

# Linux: FS_IOC_SHUTDOWN, _IOR('X', 125, __u32).
SHUTDOWN = 0x8004587D
FLUSH_JOURNAL, FLUSH_NOTHING = 1, 2
MAKE = {
    "ext4": ["mkfs.ext4", "-q", "-F", "-m", "0"],
    "xfs": ["mkfs.xfs", "-q", "-f"],
    "btrfs": ["mkfs.btrfs", "-q", "-f"],
}


def run(*words):
    return subprocess.run(words, capture_output=True, text=True, check=False)


def unmount(mount_point, image):
    """Unmounts a file system on a loop device, and waits until no process uses its image.

    A process in a mount namespace of its own has a copy of all mounts, and keeps the file system alive until
    it ends. A new mount of the image would see the state that the old file system has in memory.
    """
    done = run("umount", str(mount_point))
    assert done.returncode == 0, f"umount failed: {done.stderr}"
    until(lambda: not run("losetup", "--associated", str(image)).stdout, f"{image} is let go")


class LoopFileSystem:
    """A file system in a sparse file."""

    def __init__(self, place, kind, bytes):
        self.kind, self.mount_point, self.image = kind, place / "mount", place / "image"
        self.mount_point.mkdir()
        self.is_mounted = False
        with open(self.image, "wb") as image:
            image.truncate(bytes)
        made = run(*MAKE[kind], str(self.image))
        if made.returncode != 0:
            raise OSError(f"{MAKE[kind][0]} failed: {made.stderr}")
        self.mount()

    def mount(self):
        done = run("mount", "-o", "loop", "-t", self.kind, str(self.image), str(self.mount_point))
        if done.returncode != 0:
            raise OSError(f"a loop mount failed: {done.stderr}")
        self.is_mounted = True

    def unmount(self):
        unmount(self.mount_point, self.image)
        self.is_mounted = False

    def shut_down(self, flag):
        """Stops all further writes to the image, as a power cut does."""
        directory = os.open(self.mount_point, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(directory, SHUTDOWN, struct.pack("I", flag))
        finally:
            os.close(directory)

    def leave_free(self, bytes):
        """Fills the file system until only this many bytes are free."""
        free = self.free_bytes()
        assert free > bytes, f"only {free} bytes are free"
        with open(self.mount_point / "ballast", "ab") as ballast:
            os.posix_fallocate(ballast.fileno(), os.fstat(ballast.fileno()).st_size, free - bytes)

    def leave_none(self):
        """Fills the file system to the last block."""
        step = self.free_bytes()
        with open(self.mount_point / "ballast", "ab") as ballast:
            while step >= 4096:
                try:
                    os.posix_fallocate(ballast.fileno(), os.fstat(ballast.fileno()).st_size, step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 2

    def leave_inodes(self, count):
        """Uses up all inodes but `count`, if the file system has a fixed number of them."""
        free = os.statvfs(self.mount_point).f_favail
        assert free > count, f"only {free} inodes are free"
        directory = self.mount_point / "inodes"
        directory.mkdir()
        for number in range(free - count - 1):
            (directory / str(number)).touch()

    def give_inodes(self):
        shutil.rmtree(self.mount_point / "inodes")

    def give_room(self):
        (self.mount_point / "ballast").unlink()

    def free_bytes(self):
        stat = os.statvfs(self.mount_point)
        return stat.f_bavail * stat.f_frsize

    def close(self):
        if self.is_mounted:
            self.unmount()
        self.image.unlink(missing_ok=True)


def missing_tool(kind):
    """Returns the name of the tool that is missing to make a file system, if one is."""
    tool = MAKE[kind][0]
    found = shutil.which(tool, path=os.environ.get("PATH", "") + ":/usr/sbin:/sbin")
    return None if found else f"{tool} is not installed"


def loop_file_system(place, kind, bytes):
    """Skips the test, with a reason, if the machine does not allow loop mounts."""
    if not IS_ROOT:
        pytest.skip("loop mounts need root")
    if missing := missing_tool(kind):
        pytest.skip(missing)
    try:
        return LoopFileSystem(place, kind, bytes)
    except OSError as error:
        pytest.skip(str(error))


@contextlib.contextmanager
def mounted(*words):
    """Mounts something for the length of a `with` block. The last word is the mount point."""
    if os.geteuid() != 0:
        pytest.skip("mounts need root")
    done = run("mount", *words)
    if done.returncode != 0:
        pytest.skip(f"a mount failed: {done.stderr}")
    try:
        yield
    finally:
        # The query engines of a killed server have its spill directory open until they have exited too.
        until(lambda: run("umount", words[-1]).returncode == 0, f"{words[-1]} can be unmounted")
