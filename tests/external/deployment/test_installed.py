"""Installs packages into a clean root, and runs the program and the Python client from there."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

import pyarrow
import pyarrow.parquet
import pytest

from hold import Hold, descriptor, write_descriptors
from serving import Serving

ROOT = pathlib.Path(__file__).parents[3]


def built(kind, binary, place):
    """Builds a package from a stripped program. It is not compressed, because that takes minutes."""
    subprocess.run(["strip", "-o", place / "loghold", binary], check=True)
    words = [sys.executable, ROOT / "packaging/build.py", kind, place / "loghold", place / "packages"]
    variables = os.environ | {"DPKG_DEB_COMPRESSOR_TYPE": "none"}
    return pathlib.Path(subprocess.run(words, env=variables, check=True, capture_output=True, text=True).stdout.strip())


@pytest.fixture(scope="module")
def debian_root(binary: pathlib.Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[pathlib.Path]:
    """Gives the files of the Debian package, with its scripts in `DEBIAN`."""
    if shutil.which("dpkg-deb") is None:
        pytest.skip("dpkg-deb is of Debian")
    place = tmp_path_factory.mktemp("deb")
    subprocess.run(["dpkg-deb", "--raw-extract", built("deb", binary, place), place / "root"], check=True)
    yield place / "root"
    shutil.rmtree(place)


def test_the_debian_package_runs_a_hold_from_a_clean_root(debian_root: pathlib.Path, place: pathlib.Path) -> None:
    installed = debian_root / "usr/bin/loghold"
    settings = (debian_root / "etc/loghold/loghold.toml").read_text().replace("/var/lib/loghold", str(place / "data")).replace("9700", "0")
    (place / "loghold.toml").write_text(settings)
    serving = Serving(Hold(installed, place / "data"), None, "--config", str(place / "loghold.toml"))
    assert serving.told["http"] and (place / "data-streams/streams").is_dir()
    assert serving.stop().code == 0
    for page in ("loghold.1.gz", "loghold-serve.1.gz"):
        assert (debian_root / "usr/share/man/man1" / page).stat().st_size > 500
    assert "loghold" in (debian_root / "usr/share/bash-completion/completions/loghold").read_text()


def test_only_root_and_the_service_may_read_the_installed_configuration(debian_root: pathlib.Path, place: pathlib.Path) -> None:
    (place / "root").symlink_to(debian_root)
    [group] = re.findall(r"^SupplementaryGroups=(.+)$", (place / "root/usr/lib/systemd/system/loghold.service").read_text(), re.MULTILINE)
    # The script runs twice, as in an upgrade, on a copy of /etc and without systemd.
    script = """
        cp -a /etc . && cp -a root/etc/loghold etc && mount --bind etc /etc && mount -t tmpfs tmpfs /run
        root/DEBIAN/postinst configure && root/DEBIAN/postinst configure
        for groups in --clear-groups "--groups=$0"; do
            setpriv --reuid=61234 --regid=61234 "$groups" grep -c '^dir = ' /etc/loghold/loghold.toml || echo denied
        done"""
    done = subprocess.run(["unshare", "--mount", "sh", "-ec", script, group], cwd=place, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["denied", "1"], done.stderr


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd-analyze is not here")
def test_systemd_finds_the_service_closed():
    """systemd rates a service from 0, if it can do nothing, to 100, if it can do everything."""
    unit = ROOT / "packaging/systemd/loghold.service"
    words = ["systemd-analyze", "security", "--offline=true", "--threshold=20", unit]
    judged = subprocess.run(words, capture_output=True, text=True, check=False)
    assert judged.returncode == 0, judged.stdout + judged.stderr


@pytest.mark.prove(part="packages")
def test_pip_brings_the_program_and_a_client(binary, place):
    target = place / "installed"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--disable-pip-version-check", "--target", target]
    subprocess.run([*pip, built("wheel", binary, place)], check=True)
    hold = Hold(target / "bin/loghold", place / "data")
    numbers = list(range(30))
    pyarrow.parquet.write_table(pyarrow.table({"block_number": numbers}), place / "a.parquet")
    write_descriptors(place / "chunks.json", [descriptor("blocks", 0, 30, {"a.parquet": f"file://{place}/a.parquet"})])
    hold.run("chunk", "get", "--allow-files", place / "chunks.json")
    hold.run("log", "--log", place / "log", "append", "--create", stdin="one\n")
    serving = Serving(hold, None, "--http", "0", "--log", str(place / "log"))
    program = """
import json, loghold
hold = loghold.Client()
with hold.scan("blocks", 5, 9, table="a") as rows:
    found = rows.collect()["block_number"].to_list()
    held = len(hold._json("GET", "leases", {})["leases"])
assert hold.append(b"two\\nlines") == 2 and hold.append(b"three", b"four") == 3
seen = []
for record in hold.follow("me"):
    seen.append(record.data.decode())
    hold.commit("me", record.id)
    if record.id == 4:
        break
try:
    hold.find("blocks", 99)
except loghold.Problem as problem:
    code = problem.code
print(json.dumps([found, held, len(hold._json("GET", "leases", {})["leases"]), seen, len(hold.read(2, 2)), code]))
"""
    variables = os.environ | {"PYTHONPATH": str(target), "LOGHOLD_HTTP": serving.told["http"]}
    done = subprocess.run([sys.executable, "-c", program], env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [[5, 6, 7, 8], 1, 0, ["one", "two\nlines", "three", "four"], 2, "not_found"]
    assert serving.stop().code == 0


@pytest.mark.prove(part="packages")
def test_the_pure_wheel_installs_for_a_mac(binary: pathlib.Path, place: pathlib.Path) -> None:
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-index", "--platform", "macosx_14_0_arm64", "--target", place / "mac"]
    subprocess.run([*pip, built("client", binary, place)], check=True)
    subprocess.run([sys.executable, "-c", "from loghold import Problem"], cwd=place / "mac", check=True)
    assert not (place / "mac/bin").exists()


@pytest.mark.prove(part="packages")
def test_the_archive_has_a_program_that_runs(binary: pathlib.Path, place: pathlib.Path) -> None:
    subprocess.run(["tar", "-xf", built("archive", binary, place), "-C", place], check=True)
    [program] = place.glob("loghold-*/loghold")
    assert subprocess.check_output([program, "--version"]) == subprocess.check_output([binary, "--version"])
