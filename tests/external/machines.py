"""The machines of some tests: network namespaces around one switch. Each has an address, and can be cut off
from the others.

The test process is a machine too.
"""

import itertools
import os
import shutil
import subprocess

import pytest

from hold import IS_ROOT


class Machines:
    def __init__(self):
        process = os.getpid()
        self.mark, self._net = f"lh{process % 100_000}", f"10.{64 + process // 250 % 64}.{process % 250}"
        self._numbers, self._links = itertools.count(2), {}
        _ip("link", "add", self.mark, "type", "bridge")
        try:
            _ip("addr", "add", f"{self._net}.1/24", "dev", self.mark)
            _ip("link", "set", self.mark, "up")
        except OSError:
            self.close()
            raise

    def add(self, name):
        """Adds a machine, and returns its address."""
        number = next(self._numbers)
        space, link, address = f"{self.mark}-{name}", f"{self.mark}v{number}", f"{self._net}.{number}"
        _ip("netns", "add", space)
        self._links[name] = link
        _ip("link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", space)
        _ip("link", "set", link, "master", self.mark, "up")
        _ip("-n", space, "addr", "add", f"{address}/24", "dev", "eth0")
        for device in ("eth0", "lo"):
            _ip("-n", space, "link", "set", device, "up")
        return address

    def before(self, name):
        """Returns the words to put before a command so that it runs on this machine."""
        # `ip netns exec` would also copy all mounts, which would keep the disks of other tests mounted as
        # long as the command runs.
        return ["nsenter", f"--net=/run/netns/{self.mark}-{name}"]

    def cut_off(self, name):
        _ip("link", "set", self._links[name], "down")

    def connect(self, name):
        _ip("link", "set", self._links[name], "up")

    def close(self):
        for name, link in self._links.items():
            # The kernel removes the link with its namespace, but only some time later. The next machines of
            # this process have the same names.
            _ip("link", "del", link)
            _ip("netns", "del", f"{self.mark}-{name}")
        _ip("link", "del", self.mark)


def _ip(*words):
    done = subprocess.run(["ip", *words], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"ip {' '.join(words)}: {done.stderr.strip()}")


def some_machines():
    """Skips the test, with a reason, if this computer does not allow network namespaces."""
    if not IS_ROOT:
        pytest.skip("network namespaces need root")
    if shutil.which("ip") is None:
        pytest.skip("ip is not installed")
    try:
        return Machines()
    except OSError as error:
        pytest.skip(f"network namespaces cannot be made: {error}")
