"""Tests what users build outside of this checkout: the program with `cargo install --git`, and programs of their
own, with the crates from a git URL and from their packages."""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tarfile
import tomllib

import pytest

from hold import number_of
from library_examples import readme_programs
from manual import examples

pytestmark = pytest.mark.prove(part="packages")

ROOT = pathlib.Path(__file__).parents[2]

MANIFEST = """
[package]
name = "outside"
edition = "2024"

[dependencies]
rtrans = {{ {source}, features = ["async"] }}
data-manager = {{ {source}, default-features = false }}
tokio = {{ version = "1", features = ["fs", "macros", "rt-multi-thread", "time"] }}
"""

# What the examples print at their end, a file of theirs, and the first of its syncs that is made to fail.
EXAMPLES = {
    "rtrans/examples/outbox.rs": ("delivered 200 messages", "0/data.0", 2),
    "data-manager/examples/worker.rs": ("holds 8 chunks", ".catalogue/journal.1", 1),
}


def cargo(target, directory, *arguments):
    variables = {**os.environ, "CARGO_TARGET_DIR": str(target)}
    done = subprocess.run(["cargo", *arguments], cwd=directory, env=variables, capture_output=True, text=True, timeout=1200, check=False)
    assert done.returncode == 0, done.stderr[-4000:]
    return done.stdout


@pytest.fixture
def target(binary):
    """Gives the target directory in which the earlier steps have built the dependencies."""
    return next(parent for parent in binary.parents if (parent / "CACHEDIR.TAG").exists())


def test_the_program_that_git_installs_runs(target, place):
    if not (ROOT / ".git").exists():
        pytest.skip("this is no clone")
    # The same settings as for the tests of the workspace, so that these packages are not built again.
    levels = tomllib.loads((ROOT / "Cargo.toml").read_text())["profile"]["test"]["package"]
    alike = [word for name, package in levels.items() if package["opt-level"] == 1 for word in ("--config", f"profile.dev.package.{name}.opt-level=1")]
    # The program is made once and for no debugger.
    alike += ["--config", "profile.dev.debug=false", "--config", "build.incremental=false"]
    # Cargo takes crates from an earlier commit's install for fresh, so a used target directory may need `cargo clean`.
    cargo(target, place, "install", "--quiet", "--locked", "--debug", *alike, "--git", ROOT.as_uri(), "--root", str(place), "loghold")
    done = subprocess.run([place / "bin/loghold", "demo", "--chunks", "4"], cwd=place, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done
    assert "8. the data manager is closed and reopened" in done.stdout, done


def test_the_readmes_commands_work_in_a_fresh_clone(place: pathlib.Path) -> None:
    """CI runs the test command in a fresh clone, so this leaves it out."""
    demo, tests, install = re.findall(r"^(cargo (?!run )[^#\n]*?) *(?:#|$)", (ROOT / "README.md").read_text(), re.MULTILINE)
    assert f"\n{tests}\n" in (ROOT / ".ci/run").read_text()
    subprocess.run(["git", "clone", "--quiet", ROOT, place / "clone"], check=True)
    assert "appended 3 records to clicks" in cargo(place / "target", place / "clone", *demo.split()[1:])
    cargo(place / "target", place / "clone", *install.split()[1:], "--root", str(place))
    assert subprocess.check_output([place / "bin/loghold", "--version"], text=True).startswith("loghold ")


# It builds everything twice, so it has a long part of `cargo xtask prove` for itself.
test_the_readmes_commands_work_in_a_fresh_clone.__test__ = number_of("LOGHOLD_FRESH_CLONES", 0) > 0


def unpacked(place: pathlib.Path) -> dict[str, pathlib.Path]:
    """Packages all crates that can be published, and returns the directories that they unpack to."""
    packed = place / "packed"
    packages = json.loads(cargo(packed, ROOT, "metadata", "--no-deps", "--format-version", "1"))["packages"]
    names = {package["name"]: f"{package['name']}-{package['version']}" for package in packages if package["publish"] != []}
    cargo(packed, ROOT, "package", "--quiet", "--allow-dirty", "--no-verify", *[word for name in names for word in ("--package", name)])
    for versioned in names.values():
        with tarfile.open(packed / f"package/{versioned}.crate") as crate:
            # Python 3.11.3 and earlier have no filters.
            crate.extractall(packed, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
    # All files of a package have one old time, at which cargo would take an earlier build for fresh.
    for source in packed.rglob("*.rs"):
        source.touch()
    return {name: packed / versioned for name, versioned in names.items()}


def test_each_package_can_be_published(place: pathlib.Path) -> None:
    packages = unpacked(place)
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["dependencies"]
    ours = {name for name, source in workspace.items() if "path" in source}
    assert {name for name in packages if not name.startswith("loghold")} == {"rtrans", "data-manager", "sealer", "object-cache"}
    for name, directory in packages.items():
        manifest = tomllib.loads((directory / "Cargo.toml").read_text())
        assert manifest["package"]["description"] and manifest["package"]["license"], name
        for file in ("README.md", "LICENSE-MIT", "LICENSE-APACHE"):
            assert len((directory / file).read_text()) > 100, (name, file)
        for key, source in (manifest.get("dependencies", {}) | manifest.get("dev-dependencies", {})).items():
            assert key not in ours or source.get("package", key) in packages, f"{name} depends on a stranger's {key}"


@pytest.mark.parametrize("way", ["packages", "git"])
def test_programs_outside_of_the_workspace_run_and_survive_a_failed_sync(target: pathlib.Path, place: pathlib.Path, way: str) -> None:
    if way == "git":
        if not (ROOT / ".git").exists():
            pytest.skip("this is no clone")
        manifest = MANIFEST.format(source=f'git = "{ROOT.as_uri()}"')
    else:
        needed = {"rtrans", "data-manager", "loghold-host", "loghold-connections", "loghold-buckets"}
        patches = [f'{name} = {{ path = "{directory}" }}\n' for name, directory in unpacked(place).items() if name in needed]
        manifest = MANIFEST.format(source='version = "0.1"') + "[patch.crates-io]\n" + "".join(patches)
    # The same profile and versions, so that fewer dependencies are built again.
    manifest += "".join(re.findall(r"^\[profile\.dev.*?(?=^\[profile\.test|^#|\Z)", (ROOT / "Cargo.toml").read_text(), re.DOTALL | re.MULTILINE))
    (place / "src/bin").mkdir(parents=True)
    (place / "Cargo.toml").write_text(manifest)
    shutil.copy(ROOT / "Cargo.lock", place)
    of_readme = readme_programs()
    for name, program in of_readme.items():
        (place / f"src/bin/readme_{name}.rs").write_text(program.code)
    pages = {}
    for page in ("embed-log", "embed-data-manager"):
        [program] = examples(f"docs/{page}.md", "rust,no_run")
        (place / f"src/bin/{page}.rs").write_text(program.code)
        pages[page] = program.promised
    for example in EXAMPLES:
        shutil.copy(ROOT / "crates" / example, place / "src/bin")
    cargo(target, place, "build", "--quiet", "--bins")

    def run(*words: object) -> str:
        done = subprocess.run([str(word) for word in words], cwd=place, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, done
        return done.stdout

    for name, program in of_readme.items():
        assert run(target / f"debug/readme_{name}") == program.promised
    # Its page shows the output of the second run.
    run(target / "debug/embed-log")
    for page, promised in pages.items():
        assert run(target / "debug" / page) == promised
    for example, (result, file, first) in EXAMPLES.items():
        name = pathlib.Path(example).stem
        assert run(target / "debug" / name, place / name) == f"{result} after 0 restarts\n"
        assert re.fullmatch(rf"{result} after [1-5] restarts\n", with_failing_syncs(target / "debug" / name, place / f"{name}-2", file, first))


def with_failing_syncs(program: pathlib.Path, directory: pathlib.Path, file: str, first: int) -> str:
    """Runs an example whose syncs of a file fail, until it says that it begins again. Returns what it prints."""
    strace = ["strace", "-D", "-f", "-o", "/dev/null", "-P", directory / file, "-e", f"inject=fdatasync,fsync:error=EIO:when={first}+"]
    with subprocess.Popen([*strace, program, directory], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
        assert any("is opened again" in line for line in running.stderr)
        tracer = re.search(r"TracerPid:\s*(\d+)", pathlib.Path(f"/proc/{running.pid}/status").read_text())
        assert int(tracer[1]) > 0
        os.kill(int(tracer[1]), signal.SIGKILL)
        printed, complaints = running.communicate(timeout=120)
    assert running.returncode == 0, complaints
    return printed
