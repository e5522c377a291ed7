"""Packs a built program: `python3 packaging/build.py archive|deb|wheel|client PROGRAM FOLDER`. Prints the package's path."""

import base64
import gzip
import hashlib
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Callable

ROOT = pathlib.Path(__file__).parents[1]
UPLOT_LICENSE = ROOT / "crates/server/ui/vendor/uPlot.LICENSE"
SUMMARY = "Stores event streams, and serves them at once in SQL and as Iceberg tables"

# The optional packages of the Python client.
EXTRAS = {"arrow": ["pyarrow>=18"], "pandas": ["pandas>=2.1", "pyarrow>=18"], "polars": ["polars", "pyarrow>=18"]}

SHELLS = {
    "bash": "usr/share/bash-completion/completions/loghold",
    "zsh": "usr/share/zsh/vendor-completions/_loghold",
    "fish": "usr/share/fish/vendor_completions.d/loghold.fish",
}
# What dpkg runs, where systemd does: an upgrade runs the new program, and a removed one does not go on.
SCRIPTS = {
    "postinst": "systemctl daemon-reload; systemctl try-restart loghold.service 'loghold-follow@*' || true",
    "prerm": '[ "$1" != remove ] || { systemctl stop "loghold-follow@*"; systemctl disable --now loghold.service loghold.socket; }',
    "postrm": "systemctl daemon-reload",
}

# The service's user is dynamic, so a group lets it read the configuration, which has the URLs of webhooks.
PRIVATE_CONFIGURATION = """\
getent group loghold-config >/dev/null || groupadd --system loghold-config
if ! dpkg-statoverride --list /etc/loghold >/dev/null; then
    chown root:loghold-config /etc/loghold
    chmod 750 /etc/loghold
fi
"""


def said(program: pathlib.Path, *words: str) -> str:
    return subprocess.run([program, *words], check=True, capture_output=True, text=True).stdout


def version_of(program: pathlib.Path) -> str:
    return said(program, "--version").split()[1]


def glibc_minor(program: pathlib.Path) -> int:
    """Returns the oldest release of glibc 2 that has all symbols of the program."""
    return max((int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)", program.read_bytes())), default=0)


def archive(program: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """Builds an archive of the program and its licences."""
    name = f"loghold-{version_of(program)}-{platform.machine()}-linux"
    package = folder / f"{name}.tar.gz"
    with tarfile.open(package, "w:gz", compresslevel=6) as tar:
        for path in (program, ROOT / "LICENSE-MIT", ROOT / "LICENSE-APACHE", UPLOT_LICENSE):
            entry = tarfile.TarInfo(f"{name}/{path.name}")
            entry.size, entry.mtime, entry.mode = path.stat().st_size, int(path.stat().st_mtime), 0o755 if path == program else 0o644
            with path.open("rb") as content:
                tar.addfile(entry, content)
    return package


def debian(program: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """Builds a Debian package with the service, man pages and completions."""
    architecture = subprocess.run(["dpkg", "--print-architecture"], check=True, capture_output=True, text=True).stdout.strip()
    with tempfile.TemporaryDirectory() as place:
        tree = pathlib.Path(place)

        def put(path: str, content: bytes, mode: int = 0o644) -> None:
            target = tree / path
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(content)
            target.chmod(mode)

        put("usr/bin/loghold", program.read_bytes(), 0o755)
        for unit in ("loghold.service", "loghold.socket", "loghold-follow@.service"):
            put(f"usr/lib/systemd/system/{unit}", (ROOT / "packaging/systemd" / unit).read_bytes())
        put("etc/loghold/loghold.toml", (ROOT / "packaging/systemd/loghold.toml").read_bytes())
        put("usr/share/doc/loghold/copyright", (ROOT / "LICENSE-MIT").read_bytes())
        put("usr/share/doc/loghold/uPlot.LICENSE", UPLOT_LICENSE.read_bytes())
        for shell, path in SHELLS.items():
            put(path, said(program, "completions", shell).encode())
        usage = said(program, "--help")
        commands = re.findall(r"^  ([a-z][a-z-]+)  ", usage, re.M)
        for tools in re.findall(r"^  (?:single logs|local chunks) +(.+)$", usage, re.M):
            commands += tools.split(", ")
        for words in [[], *([command] for command in commands)]:
            page = gzip.compress(said(program, "man", *words).encode(), mtime=0)
            put(f"usr/share/man/man1/{'-'.join(['loghold', *words])}.1.gz", page)
        for name, command in SCRIPTS.items():
            setup = PRIVATE_CONFIGURATION if name == "postinst" else ""
            put(f"DEBIAN/{name}", f"#!/bin/sh\nset -e\n{setup}if [ -d /run/systemd/system ]; then {command}; fi\n".encode(), 0o755)
        version = version_of(program)
        put("DEBIAN/conffiles", b"/etc/loghold/loghold.toml\n")
        control = {
            "Package": "loghold",
            "Version": version,
            "Architecture": architecture,
            "Maintainer": "The Loghold developers <loghold@localhost>",
            "Depends": f"libc6 (>= 2.{glibc_minor(program)}), ca-certificates, passwd",
            "Section": "database",
            "Priority": "optional",
            "Description": SUMMARY,
        }
        put("DEBIAN/control", "".join(f"{name}: {value}\n" for name, value in control.items()).encode())
        tree.chmod(0o755)
        package = folder / f"loghold_{version}_{architecture}.deb"
        # Ubuntu's default is zstd, which Debian 10 and 11 cannot unpack.
        variables = {"DPKG_DEB_COMPRESSOR_TYPE": "xz", **os.environ}
        subprocess.run(["dpkg-deb", "--build", "--root-owner-group", tree, package], env=variables, check=True, stdout=subprocess.DEVNULL)
    return package


def wheel(program: pathlib.Path, folder: pathlib.Path, is_pure: bool = False) -> pathlib.Path:
    """Builds a wheel with the Python client and, unless it is pure, the program. pip prefers the one with the program where it runs."""
    version = version_of(program)
    tag = "py3-none-any" if is_pure else f"py3-none-manylinux_2_{glibc_minor(program)}_{platform.machine()}"
    info = f"loghold-{version}.dist-info"
    metadata = f"Metadata-Version: 2.1\nName: loghold\nVersion: {version}\nSummary: {SUMMARY}\nRequires-Python: >=3.10\n"
    extras = "".join(f"Provides-Extra: {extra}\n" for extra in EXTRAS)
    extras += "".join(f"Requires-Dist: {package}; extra == '{extra}'\n" for extra, packages in EXTRAS.items() for package in packages)
    kind = f"Wheel-Version: 1.0\nGenerator: loghold\nRoot-Is-Purelib: {str(is_pure).lower()}\nTag: {tag}\n"
    files = {f"loghold/{path.name}": (path.read_bytes(), 0o644) for path in sorted((ROOT / "packaging/python/loghold").glob("*.py*"))}
    files["loghold/py.typed"] = (b"", 0o644)
    if not is_pure:
        files[f"loghold-{version}.data/scripts/loghold"] = (program.read_bytes(), 0o755)
    files[f"{info}/METADATA"] = ((metadata + extras).encode(), 0o644)
    files[f"{info}/WHEEL"] = (kind.encode(), 0o644)
    package = folder / f"loghold-{version}-{tag}.whl"
    record = ""
    with zipfile.ZipFile(package, "w", zipfile.ZIP_DEFLATED) as packed:
        for name, (content, mode) in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr, entry.compress_type = (0o100000 | mode) << 16, zipfile.ZIP_DEFLATED
            packed.writestr(entry, content)
            digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
            record += f"{name},sha256={digest},{len(content)}\n"
        packed.writestr(f"{info}/RECORD", f"{record}{info}/RECORD,,\n")
    return package


def client(program: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    return wheel(program, folder, is_pure=True)


BUILDERS: dict[str, Callable[[pathlib.Path, pathlib.Path], pathlib.Path]] = {"archive": archive, "deb": debian, "wheel": wheel, "client": client}


def main() -> None:
    match sys.argv[1:]:
        case [kind, program, folder] if kind in BUILDERS:
            pathlib.Path(folder).mkdir(parents=True, exist_ok=True)
            found = shutil.which(program)
            if found is None:
                sys.exit(f"{program} is no program")
            print(BUILDERS[kind](pathlib.Path(found).resolve(), pathlib.Path(folder).resolve()))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
