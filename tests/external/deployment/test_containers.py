"""Runs the commands and the settings of the image, the compose file and the Deployment, as their user and without a container."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import typing
from collections.abc import Iterator

import psycopg
import pytest
import yaml
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from hold import IS_ROOT, until
from own_network import loopback_alone
from servers import Process
from serving import Operator
from spoiled_bucket import Minio

PACKAGING = pathlib.Path(__file__).parents[3] / "packaging"
IMAGE = dict(line.split(" ", 1) for line in (PACKAGING / "container/Containerfile").read_text().splitlines() if line[:1].isupper())
TOKEN = "0123456789abcdef"
BEARER = {"Authorization": f"Bearer {TOKEN}"}
LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "any", "sasl.password": TOKEN}
MANIFEST = {one["kind"]: one for one in yaml.safe_load_all((PACKAGING / "kubernetes/loghold.yaml").read_text())}
POD = MANIFEST["Deployment"]["spec"]["template"]
[POD_CONTAINER] = POD["spec"]["containers"]


class Container(Operator):
    """Its absolute paths lie in a directory of its own, and its ports are moved by a number."""

    def __init__(self, binary: pathlib.Path, moved_by: int, variables: dict[str, str], command: list[str], host: str = "127.0.0.1") -> None:
        self.root, self.address = pathlib.Path(tempfile.mkdtemp()), f"{host}:{9700 + moved_by}"
        self.postgres_url = f"postgresql://any:{TOKEN}@{host}:{5432 + moved_by}/any"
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
            moved = re.sub(r"(0\.0\.0\.0|\$any):(\d+)", lambda address: f"{address[1]}:{int(address[2]) + moved_by}", text)
            return re.sub(r"(?<!\S)/", f"{self.root}/", moved)

        variables = dict(pair.split("=") for pair in IMAGE["ENV"].split()) | variables
        self.process = subprocess.Popen(list(map(here, command)), env={name: here(value) for name, value in variables.items()}, user=user, cwd=self.root)

    def passes(self, probe: str) -> bool:
        assert self.process.poll() is None
        with contextlib.suppress(OSError):
            return self.open(probe).status == 200
        return False

    def append(self) -> tuple[int, str]:
        answer = self.ask("/v1/streams/orders/records", 201, "POST", "{}", **BEARER)
        return answer["first"], answer["durability"]

    def count_over_postgres(self) -> int:
        with psycopg.connect(self.postgres_url, autocommit=True) as connection:
            [(count,)] = connection.execute("SELECT count(*) FROM orders").fetchall()
        return int(count)

    def seal_after(self) -> str:
        return {one["name"]: one["value"] for one in self.ask("/v1/streams/orders", **BEARER)["settings"]}["seal-after"]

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
    container = ready(ending, Container(binary, 0, {}, json.loads(IMAGE["ENTRYPOINT"]) + json.loads(IMAGE["CMD"])))
    producer = Producer({"bootstrap.servers": "127.0.0.2:9092"} | LOGIN)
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
        container = ready(ending, Container(binary, 0, loghold["environment"], json.loads(IMAGE["ENTRYPOINT"]) + loghold["command"]))
        assert container.append() == (number, "bucket") and container.seal_after() == "15m"
        assert container.count_over_postgres() == number
        container.stop()


def start_pod(binary: pathlib.Path, moved_by: int, secrets: dict[str, str], addresses: list[str]) -> Container:
    """Does what the kubelet does: fills in the pod's fields, and expands `$(NAME)` in the command."""
    fields = {"status.podIP": addresses[0], "status.podIPs": ",".join(addresses), "metadata.namespace": "shop"}
    variables = {one["name"]: one["value"] if "value" in one else fields[one["valueFrom"]["fieldRef"]["fieldPath"]] for one in POD_CONTAINER["env"]}
    command = [re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], word) for word in POD_CONTAINER["command"] + POD_CONTAINER["args"]]
    # A probe may use any of the pod's addresses. The last one tells whether a dual-stack pod listens in both families.
    return Container(binary, moved_by, secrets | variables, command, f"[{addresses[-1]}]" if ":" in addresses[-1] else addresses[-1])


MORE_ADDRESSES = [pytest.param(addresses, marks=pytest.mark.prove(part="large cases")) for addresses in (["::1"], ["127.0.0.1"], ["127.0.0.1", "::1"])]


@pytest.mark.parametrize("addresses", [["::1", "127.0.0.1"], *MORE_ADDRESSES], ids=",".join)
def test_the_deployment_takes_records_through_a_rolling_update(
    binary: pathlib.Path, place: pathlib.Path, ending: contextlib.ExitStack, addresses: list[str]
) -> None:
    ipv6_switch = pathlib.Path("/proc/sys/net/ipv6/conf/lo/disable_ipv6")
    if "::1" in addresses and not ipv6_switch.exists():
        pytest.skip("the kernel has no IPv6")
    if ipv6_switch.exists():
        # This concerns only the test's own network namespace.
        ipv6_switch.write_text("0" if "::1" in addresses else "1")
    minio = ending.enter_context(contextlib.closing(Minio(place / "minio")))
    minio.client().create_bucket(Bucket="lake")
    replicas, pods = MANIFEST["Deployment"]["spec"]["replicas"], list[Container]()
    for number in range(2 * replicas):
        pods.append(ready(ending, start_pod(binary, number, minio.variables(), addresses), POD_CONTAINER["readinessProbe"]["httpGet"]["path"]))
        if len(pods) > replicas:
            pods.pop(0).stop()
        assert pods[-1].append() == (number + 1, "bucket") and all(one.passes(POD_CONTAINER["livenessProbe"]["httpGet"]["path"]) for one in pods)
    assert pods[-1].seal_after() == "15m" and pods[-1].count_over_postgres() == 2 * replicas
    host = pods[-1].address.rpartition(":")[0]
    [broker] = AdminClient({"bootstrap.servers": f"{host}:{9092 + number}"} | LOGIN).list_topics(timeout=20).brokers.values()
    assert (broker.host, broker.port) == (f"{MANIFEST['Service']['metadata']['name']}.shop.svc", 9092)


def test_the_service_has_the_ports_of_the_pod_and_the_image() -> None:
    ports = {port["port"] for port in MANIFEST["Service"]["spec"]["ports"]}
    assert ports == {port["containerPort"] for port in POD_CONTAINER["ports"]} == set(map(int, IMAGE["EXPOSE"].split()))
    assert MANIFEST["Service"]["spec"]["selector"] == POD["metadata"]["labels"]


def test_the_pod_meets_the_restricted_pod_security_standard() -> None:
    spec = POD["spec"]
    context: dict[str, typing.Any] = spec["securityContext"] | POD_CONTAINER["securityContext"]
    assert context["runAsNonRoot"] is True and context["runAsUser"] != 0 and context["allowPrivilegeEscalation"] is False
    assert context["seccompProfile"] == {"type": "RuntimeDefault"} and context["capabilities"] == {"drop": ["ALL"]}
    assert not context.keys() & {"privileged", "procMount", "sysctls", "seLinuxOptions", "appArmorProfile", "windowsOptions"}
    assert not spec.keys() & {"hostNetwork", "hostPID", "hostIPC", "initContainers"} and not any("hostPort" in port for port in POD_CONTAINER["ports"])
    allowed_volumes = {"configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "persistentVolumeClaim", "projected", "secret"}
    assert all(volume.keys() - {"name"} <= allowed_volumes for volume in spec["volumes"])


def test_a_drain_leaves_one_pod() -> None:
    budget = MANIFEST["PodDisruptionBudget"]["spec"]
    assert budget["selector"] == {"matchLabels": POD["metadata"]["labels"]}
    assert 0 < budget["maxUnavailable"] < MANIFEST["Deployment"]["spec"]["replicas"]


def test_the_storage_request_has_room_for_logs_beside_the_cache() -> None:
    cache = POD_CONTAINER["args"][POD_CONTAINER["args"].index("--cache-size") + 1]
    assert int(POD_CONTAINER["resources"]["requests"]["ephemeral-storage"].removesuffix("Gi")) >= 2 * int(cache.removesuffix("GiB"))
