"""A NATS cluster for the relay."""

import pathlib
import subprocess

from hold import Hold, environment, until
from machines import Machines
from servers import free_port, is_answering


class Cluster:
    """One or three servers, each with a directory of its own. If there are machines, each server has one of
    those too."""

    def __init__(
        self, place: pathlib.Path, count: int = 3, interval: str = "always", stores: list[pathlib.Path] | None = None, hosts: Machines | None = None
    ) -> None:
        self.place, self.count, self.interval, self.hosts = place, count, interval, hosts
        self.stores = stores or [place / f"nats-{at}" for at in range(count)]
        self.addresses = [hosts.add(f"nats{at}") if hosts else "127.0.0.1" for at in range(count)]
        self.ports = [[free_port() for _ in range(3)] for _ in range(count)]
        self.servers = [None] * count
        for at in range(count):
            self.start(at)

    def start(self, at: int) -> None:
        (client, monitor, route), address = self.ports[at], self.addresses[at]
        others = ", ".join(f'"nats://{other}:{ports[2]}"' for other, ports in zip(self.addresses, self.ports, strict=True))
        routes = "" if self.count == 1 else f'cluster {{ name: trial, listen: "{address}:{route}", routes: [{others}] }}'
        config = self.place / f"nats-{at}.conf"
        config.write_text(
            f'server_name: s{at}\nlisten: "{address}:{client}"\nhttp: "{address}:{monitor}"\n'
            f'jetstream {{ store_dir: "{self.stores[at]}", sync_interval: {self.interval} }}\n{routes}\n'
        )
        before = self.hosts.before(f"nats{at}") if self.hosts else []
        words = [*before, "nats-server", "-c", str(config), "-l", str(self.place / f"nats-{at}.log")]
        self.servers[at] = subprocess.Popen(words, env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until(lambda: is_answering(client, address), "a server answers")

    def kill(self, at: int) -> None:
        self.servers[at].kill()
        self.servers[at].wait()

    def leader(self) -> int:
        """Returns the server that leads the stream, according to the logs."""
        led = [([], 0)]
        for at in range(self.count):
            lines = (self.place / f"nats-{at}.log").read_text().splitlines()
            # Each line has the date and time after the process.
            led += [(line.split()[1:3], at) for line in lines if "new stream leader for" in line]
        return max(led)[1]

    def words(self) -> list[str]:
        places = zip(self.addresses, self.ports, strict=True)
        return [word for at, (client, monitor, _) in places for word in ("--nats", f"nats://{at}:{client}", "--monitor", f"{at}:{monitor}")]

    def close(self) -> None:
        for at in range(self.count):
            self.kill(at)


def last_of(hold: Hold, log: pathlib.Path) -> int:
    rows = hold.run("log", "--log", str(log), "ls", "-o", "json", code=None)
    return (rows.json().get("last") or 0) if rows.code == 0 else 0


def records_of(hold: Hold, log: pathlib.Path) -> str:
    return hold.run("log", "--log", str(log), "read", "1..", "-o", "raw").stdout
