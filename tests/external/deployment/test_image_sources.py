"""The Containerfile's build stage gets every file that the build needs. Runs its COPY steps without a container engine."""

import json
import pathlib
import re
import shutil
import subprocess
import tomllib
import typing
from collections.abc import Iterator

import pytest

ROOT = pathlib.Path(__file__).parents[3]
BUILD_STAGE = re.split(r"^FROM ", (ROOT / "packaging/container/Containerfile").read_text(), flags=re.M)[1]
IGNORE_RULES = [line for line in (ROOT / ".dockerignore").read_text().splitlines() if line and not line.startswith("#")]

# An inline test module ends its file. An attribute such as `#[cfg(doctest)]` also covers the attribute after it.
TEST_CODE = re.compile(r"^#\[cfg\(test\)\]\nmod \w+ \{.*|^#\[cfg\([^\n]*test\b[^\n]*\n#\[[^\n]*", re.M | re.S)
INCLUDED_PATH = re.compile(r'(?:\binclude(?:_str|_bytes)?!\((?!concat!\("../../ui/")|#\[path =|rerun-if-changed=(?="?[\w.]))\s*"?([^"\s]+)')
# The web UI includes its files from a list.
PAGE_FILES = re.compile(r"embedded!\[([^]]*)\]")


def is_ignored(path: pathlib.Path) -> bool:
    """As in Docker and Podman, a rule matches a path or one of its parents, and the last matching rule decides."""
    ignored = False
    for rule in IGNORE_RULES:
        assert "**" not in rule, "this test does not implement **"
        pattern = pathlib.PurePath(rule.removeprefix("!").strip("/"))
        if len(path.parts) >= len(pattern.parts) and pathlib.PurePath(*path.parts[: len(pattern.parts)]).match(str(pattern)):
            ignored = not rule.startswith("!")
    return ignored


def files_in(path: pathlib.Path) -> list[pathlib.Path]:
    return [path] if path.is_file() else [file for file in path.rglob("*") if file.is_file()]


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[pathlib.Path]:
    """Gives the build stage's working directory after its COPY steps."""
    directory = tmp_path_factory.mktemp("image").resolve()
    for step in re.findall(r"^COPY (.*)", BUILD_STAGE, re.M):
        *names, destination = step.split()
        for name in names:
            files = [file for file in files_in(ROOT / name) if not is_ignored(file.relative_to(ROOT))]
            assert files, f"{name} is not in the build context"
            for file in files:
                copy = directory / destination / (file.relative_to(ROOT / name) if (ROOT / name).is_dir() else file.name)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, copy)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def packages(source: pathlib.Path) -> list[dict[str, typing.Any]]:
    """Gives the workspace's packages, once Cargo has resolved the copy against its lock file."""
    # Offline, Cargo has only this platform's dependencies. It runs in the checkout, where rustup finds the toolchain.
    command = ["cargo", "metadata", "--locked", "--offline", "--format-version=1", "--filter-platform=host-tuple", f"--manifest-path={source}/Cargo.toml"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    metadata = json.loads(done.stdout)
    return [package for package in metadata["packages"] if package["id"] in metadata["workspace_members"]]


def test_the_installed_package_and_all_others_are_copied_whole(source: pathlib.Path, packages: list[dict[str, typing.Any]]) -> None:
    folders = [pathlib.Path(package["manifest_path"]).parent.relative_to(source) for package in packages]
    [installed] = re.findall(r"cargo install .*--path (\S+)", BUILD_STAGE)
    assert pathlib.Path(installed) in folders
    assert [file for folder in folders for file in files_in(ROOT / folder) if not (source / file.relative_to(ROOT)).exists()] == []


def test_every_file_that_the_build_includes_is_copied(source: pathlib.Path, packages: list[dict[str, typing.Any]]) -> None:
    included = []
    for package in packages:
        folder = pathlib.Path(package["manifest_path"]).parent
        # xtask is not compiled for the image.
        if folder.name == "xtask":
            continue
        scripts = [pathlib.Path(target["src_path"]) for target in package["targets"] if "custom-build" in target["kind"]]
        modules = [file for file in folder.glob("src/**/*.rs") if not {"tests", "tests.rs"} & set(file.relative_to(folder).parts)]
        for file in scripts + modules:
            code = TEST_CODE.sub("", file.read_text())
            included += [file.parent / path for path in INCLUDED_PATH.findall(code)]
            included += [folder / "ui" / name for names in PAGE_FILES.findall(code) for name in re.findall(r'"([^"]+)"', names)]
    assert {"index.html", "uPlot.iife.min.js"} <= {path.name for path in included}, "the search finds the web UI"
    assert [path for path in included if not (path.exists() and path.resolve().is_relative_to(source))] == []


def test_build_output_and_secrets_are_not_in_the_build_context() -> None:
    assert all(is_ignored(pathlib.Path(path)) for path in ("target/debug/loghold", "bench/target/x", ".git/HEAD", "KEYS-FILE"))


def test_the_image_builds_with_the_pinned_rust_version() -> None:
    channel = tomllib.loads((ROOT / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
    assert BUILD_STAGE.startswith(f"docker.io/library/rust:{channel.rpartition('.')[0]}-")
