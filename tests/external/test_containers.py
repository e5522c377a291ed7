"""Runs the commands and the settings of the image, the compose file and the Deployment, as their user and without a container."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator

import pytest
import yaml
from confluent_kafka import Producer

from hold import IS_ROOT, until
from own_network import loopback_alone
from servers import Process
from serving import Operator
from spoiled_bucket import Minio

PACKAGING = pathlib.Path(__file__).parents[2] / "packaging"
IMAGE = dict(line.split(" ", 1) for line in (PACKAGING / "container/Containerfile").read_text().splitlines() if line[:1].isupper())
TOKEN = "0123456789abcdef"
BEARER = {"Authorization": f"Bearer {TOKEN}"}


class Container(Operator):
    """Its absolute paths lie in a directory of its own, and its ports are moved by a number."""

    def __init__(self, binary: pathlib.Path, moved_by: int, variables: dict[str, str], words: list[str] | None = None) -> None:
        self.root, self.address = pathlib.Path(tempfile.mkdtemp()), f"127.0.0.1:{9700 + moved_by}"
        self.root.chmod(0o755)
        user = int(IMAGE["USER"].split(":")[0]) if IS_ROOT else os.geteuid()
        for folder in ("usr/bin", "data", "secrets", "run/secrets"):
            (self.root / folder).mkdir(parents=True)
        for folder in ("secrets", "run/secrets"):
            (self.root / folder / "token").write_text(TOKEN)
            (self.root / folder / "keys").write_text("analyst:secret")
        os.chown(self.root / "data", user, -1)
        shutil.copy(binary, self.root / "usr/bin/loghold")

        def here(text: str) -> str:
            moved = re.sub(r"(?<=0\.0\.0\.0:)\d+", lambda port: str(int(port[0]) + moved_by), text)
            return f"{self.root}{text}" if text.startswith("/") else moved

        variables = dict(pair.split("=") for pair in IMAGE["ENV"].split()) | variables
        command = json.loads(IMAGE["ENTRYPOINT"]) + (words or json.loads(IMAGE["CMD"]))
        self.process = subprocess.Popen(list(map(here, command)), env={name: here(value) for name, value in variables.items()}, user=user, cwd=self.root)

    def passes(self, probe: str) -> bool:
        assert self.process.poll() is None
        with contextlib.suppress(OSError):
            return self.open(probe).status == 200
        return False

    def append(self) -> tuple[int, str]:
        answer = self.ask("/v1/streams/orders/records", 201, "POST", "{}", **BEARER)
        return answer["first"], answer["durability"]

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(30) == 0

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.root)


@pytest.fixture
def ending() -> Iterator[contextlib.ExitStack]:
    with loopback_alone(), contextlib.ExitStack() as stack:
        yield stack


def ready(ending: contextlib.ExitStack, container: Container, probe: str = "/readyz") -> Container:
    ending.callback(container.close)
    until(lambda: container.passes(probe), "the container is ready", 60)
    return container


def test_the_image_serves_streams_as_it_is(binary: pathlib.Path, ending: contextlib.ExitStack) -> None:
    container = ready(ending, Container(binary, 0, {}))
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "any", "sasl.password": TOKEN}
    producer = Producer({"bootstrap.servers": "127.0.0.2:9092"} | login)
    producer.produce("orders", b"{}")
    assert producer.flush(20) == 0 and container.append() == (2, "disk")
    container.stop()


def test_the_compose_file_keeps_its_streams_without_a_volume(binary: pathlib.Path, place: pathlib.Path, ending: contextlib.ExitStack) -> None:
    if not shutil.which("minio"):
        pytest.skip("minio is not on PATH")
    text = (PACKAGING / "container/compose.yaml").read_text().replace("${MINIO_PASSWORD:?}", "a-long-password").replace("//minio:", "//127.0.0.1:")
    minio, loghold = yaml.safe_load(text)["services"].values()
    variables = [f"{name}={value}" for name, value in (minio["environment"] | {"HOME": place, "MINIO_UPDATE": "off"}).items()]
    words = [word.replace("/data", str(place / "lake")) for word in minio["entrypoint"]]
    ending.callback(Process(["env", *variables, *words], 9100, place / "minio.log").close)
    for number in (1, 2):
        container = ready(ending, Container(binary, 0, loghold["environment"]))
        assert container.append() == (number, "bucket")
        container.stop()


def test_the_deployment_takes_records_through_a_rolling_update(binary: pathlib.Path, place: pathlib.Path, ending: contextlib.ExitStack) -> None:
    deployment, service = yaml.safe_load_all((PACKAGING / "kubernetes/loghold.yaml").read_text())
    [pod], minio = deployment["spec"]["template"]["spec"]["containers"], ending.enter_context(contextlib.closing(Minio(place / "minio")))
    assert {port["port"] for port in service["spec"]["ports"]} == {port["containerPort"] for port in pod["ports"]} == set(map(int, IMAGE["EXPOSE"].split()))
    minio.client().create_bucket(Bucket="lake")
    variables, pods = minio.variables() | {one["name"]: one.get("value", "127.0.0.1") for one in pod["env"]}, list[Container]()
    for number in range(2 * deployment["spec"]["replicas"]):
        pods.append(ready(ending, Container(binary, number, variables, pod["args"]), pod["readinessProbe"]["httpGet"]["path"]))
        if len(pods) > deployment["spec"]["replicas"]:
            pods.pop(0).stop()
        assert pods[-1].append() == (number + 1, "bucket") and all(one.passes(pod["livenessProbe"]["httpGet"]["path"]) for one in pods)
