"""The README's Rust programs, which are copies of the libraries' examples."""

from manual import ROOT, Example, examples

# The crate of each example, in the README's order.
CRATES = {"local": "data-manager", "backends": "rtrans"}


def readme_programs() -> dict[str, Example]:
    """Returns the programs by example name, and checks that each equals its file without the file's header."""
    programs = dict(zip(CRATES, examples("README.md", "rust,no_run"), strict=True))
    for name, program in programs.items():
        header, code = (ROOT / f"crates/{CRATES[name]}/examples/{name}.rs").read_text().split("\n\n", 1)
        assert all(line.startswith(("//!", "#![expect(")) for line in header.splitlines()), header
        assert program.code == code, f"the README differs from {name}.rs"
        assert program.promised, f"the README shows no output of {name}.rs"
    return programs
