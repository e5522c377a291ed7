"""Runs the examples of the libraries, and compares their code and output with the README."""

import os
import pathlib
import subprocess

import pytest

from library_examples import CRATES, readme_programs


@pytest.mark.parametrize("name", CRATES)
def test_an_example_prints_what_the_readme_shows_and_leaves_nothing_behind(binary: pathlib.Path, place: pathlib.Path, name: str) -> None:
    promised = readme_programs()[name].promised
    candidates = (parent / "debug/examples" / name for parent in binary.parents)
    example = next((path for path in candidates if path.exists()), None)
    assert example, "run `cargo test` first: it builds the examples"
    temporary = place / "tmp"
    temporary.mkdir()
    variables = os.environ | {"TMPDIR": str(temporary)}
    done = subprocess.run([example], cwd=temporary, env=variables, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, promised, ""), done
    assert list(temporary.iterdir()) == []
