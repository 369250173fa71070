"""Builds the images for the real Kubernetes without a container engine.

Podwire's image has the Python version, dependencies, variables, user and entry point of the
Dockerfile.  Its base is conda-forge's Python on Debian's C library, with busybox.  Its packet path
is pure Python, as with ``PACKET_PATH=pure``.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Mapping

# The directory of the peers that fetch.sh installs it in.
PYTHON: Final = "python-3.15"
PREFIX: Final = "opt/podwire/venv"
PACKAGES: Final = f"{PREFIX}/lib/python3.15/site-packages"
UNUSED: Final = re.compile(rf"{PREFIX}/(include|share|conda-meta|lib/(tcl|tk|libicu|.*\.a$))")


def build(peers: Path, directory: Path, *, with_podwire: bool) -> None:
    """Write an archive of each image, as ``docker save`` would."""
    with tempfile.TemporaryDirectory(dir=directory) as name:
        work = Path(name)
        shell = _pack(work / "shell.tar", {".": _shell(peers, work / "shell")})
        pause = {"Entrypoint": ["/bin/sleep", "2147483647"]}
        _save(directory / "pause.tar", "localhost/pause:1", [shell], pause)
        busybox = {"Cmd": ["sh"], "Env": ["PATH=/bin"]}
        _save(directory / "busybox.tar", "docker.io/library/busybox:1.35", [shell], busybox)
        if not with_podwire:
            return
        layers = [shell, _python_layer(peers, work), _podwire_layer(peers, work)]
        _save(directory / "podwire.tar", "docker.io/library/podwire:latest", layers, _settings())


def _settings() -> dict[str, Any]:
    """The settings of the Dockerfile's runtime image."""
    stages = (ROOT / "Dockerfile").read_text().replace("\\\n", " ").split("\nFROM ")
    instructions = [
        line.split(" ", 1)
        for header, *body in map(str.splitlines, stages)
        if header.endswith((" AS unprivileged", " AS runtime"))
        for line in body
    ]
    variables = {"PATH": "/bin"}
    for keyword, text in instructions:
        if keyword == "ENV":
            assignments = text.replace("$PATH", variables["PATH"]).split()
            variables.update(each.split("=", 1) for each in assignments)
    lines = dict(instructions)
    return {
        "Env": [f"{name}={value}" for name, value in variables.items()],
        "User": lines["USER"],
        "WorkingDir": lines["WORKDIR"],
        "Entrypoint": json.loads(lines["ENTRYPOINT"]),
    }


def _shell(peers: Path, root: Path) -> Path:
    (root / "bin").mkdir(parents=True)
    shutil.copy(peers / "image-base/bin/busybox", root / "bin")
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
    programs = subprocess.check_output([root / "bin/busybox", "--list"], text=True).split()
    for program in set(programs) - {"busybox"}:
        (root / "bin" / program).symlink_to("busybox")
    return root


def _python_layer(peers: Path, work: Path) -> Path:
    """Python and the locked dependencies; cached until the lock file changes."""
    lock = ROOT / "locks/requirements.lock"
    cached = peers / f"image-layer-{_digest(lock)[:12]}.tar"
    if not cached.exists():
        _install(peers, work / "packages", "--require-hashes", "-r", str(lock))
        trees = {".": peers / "image-base", PREFIX: peers / PYTHON, PACKAGES: work / "packages"}
        _pack(cached.with_suffix(".partial"), trees).rename(cached)
    return cached


def _podwire_layer(peers: Path, work: Path) -> Path:
    """The working tree, installed from its wheel."""
    wheel = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(work)]
    subprocess.run(wheel, cwd=ROOT, check=True, capture_output=True)
    _install(peers, work / "podwire", "--no-deps", str(next(work.glob("*.whl"))))
    # The installed script names the interpreter by its path outside the image.
    script = work / "podwire/bin/podwire"
    script.write_text(f"#!/{PREFIX}/bin/python3\n" + script.read_text().partition("\n")[2])
    return _pack(work / "tree.tar", {PACKAGES: work / "podwire", f"{PREFIX}/bin/podwire": script})


def _install(peers: Path, target: Path, *what: str) -> None:
    pip = [str(peers / PYTHON / "bin/python3"), "-m", "pip", "install", "--quiet"]
    options = ["--disable-pip-version-check", "--root-user-action=ignore", f"--target={target}"]
    subprocess.run([*pip, *options, *what], check=True)


def _pack(path: Path, trees: Mapping[str, Path]) -> Path:
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT) as layer:
        for name, tree in trees.items():
            layer.add(tree, name, filter=lambda entry: None if UNUSED.match(entry.name) else entry)
    return path


def _digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def _save(path: Path, tag: str, layers: list[Path], settings: Mapping[str, Any]) -> None:
    config = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "config": settings,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{_digest(each)}" for each in layers]},
    }
    names = [layer.name for layer in layers]
    manifest = [{"Config": "config.json", "RepoTags": [tag], "Layers": names}]
    with tarfile.open(path, "w") as archive:
        for layer in layers:
            archive.add(layer, layer.name)
        for name, document in (("config.json", config), ("manifest.json", manifest)):
            data = json.dumps(document).encode()
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


if __name__ == "__main__":
    is_wanted = os.environ.get("LAB_PODWIRE_IMAGE") != "no"
    build(Path(sys.argv[1]), Path(sys.argv[2]), with_podwire=is_wanted)
