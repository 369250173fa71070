"""Compiles the packet path with mypyc: for a wheel, or with ``make compiled`` in a checkout.

Python takes a compiled module before its source.  What only reads or writes text stays Python, as
do netfilter's matches and targets, which mypyc cannot compile.  Tests cannot replace a compiled
method, nor a constant that is ``Final``.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ROOT: Final = Path(__file__).parent
# The real directory (the link in podwire/ does not survive archives), and its path in a wheel.
SOURCE: Final = ROOT / "emulator"
EMULATOR: Final = Path("podwire", "emulator")
COMPILED: Final = (
    *(f"net/wire/{name}.py" for name in ("arp", "checksum", "ethernet", "icmpv4", "ipip", "ipv4")),
    *(f"net/wire/{name}.py" for name in ("rewrite", "tcp", "tcp_segment", "udp", "vxlan")),
    *(f"net/stack/{name}.py" for name in ("gso", "kernel", "netns", "packet", "skb", "timers")),
    *(f"net/stack/{name}/**/*.py" for name in ("devices", "flow_cache", "ip", "sock")),
    "net/stack/netfilter/walk.py",
    "net/stack/netfilter/conntrack/*.py",
)
# Among those: text, and errors.py, for mypyc derives no class from OSError.
LEFT_OUT: Final = ("__init__.py", "arguments.py", "command.py", "render.py", "errors.py")
# All that they import; mypy need not read the rest.
READ: Final = (
    "base/errors.py",
    "base/owner.py",
    "net/addr.py",
    "net/faults.py",
    "net/wire/*.py",
    "net/stack/**/*.py",
)
SETUP: Final = """
import sys
from mypyc.build import mypycify
from setuptools import setup
modules = mypycify(sys.argv[2:], opt_level="2", debug_level="0", multi_file=True,
                   group_name="podwire.emulator.net.stack.compiled")
for module in modules:
    module.include_dirs.append("build/podwire/emulator/net/stack")
setup(packages=[], ext_modules=modules, script_args=["-q", "build_ext", "-i", "-j", sys.argv[1]])
"""


def sources() -> list[Path]:
    """The modules to compile, with the paths that they have in a wheel."""
    found = (path for pattern in COMPILED for path in sorted(SOURCE.glob(pattern)))
    return [EMULATOR / path.relative_to(SOURCE) for path in found if path.name not in LEFT_OUT]


def compile_in(folder: Path) -> list[Path]:
    """Compile a copy of the sources in an empty folder; returns the libraries, relative to it."""
    for path in (path for pattern in READ for path in SOURCE.glob(pattern)):
        copy = folder / EMULATOR / path.relative_to(SOURCE)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)
    for package in (EMULATOR, EMULATOR.parent, EMULATOR / "base", EMULATOR / "net"):
        (folder / package / "__init__.py").touch()
    command = [sys.executable, "-c", SETUP, str(os.cpu_count() or 1), *map(str, sources())]
    if subprocess.run(command, cwd=folder, check=False).returncode:
        sys.exit("podwire: mypyc failed, see above; it needs a C compiler and Python's headers")
    return [path.relative_to(folder) for path in (folder / EMULATOR).rglob("*.so")]


class CompiledWheel(BuildHookInterface):
    """Runs only with HATCH_BUILD_HOOK_ENABLE_CUSTOM=1; other wheels are pure."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="podwire-mypyc-"))
        libraries = compile_in(self._folder)
        build_data["force_include"] |= {str(self._folder / each): str(each) for each in libraries}
        build_data |= {"pure_python": False, "infer_tag": True}

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        shutil.rmtree(self._folder)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="podwire-mypyc-") as made:
        for library in compile_in(Path(made)):
            target = SOURCE / library.relative_to(EMULATOR)
            # A cluster that runs has the old one mapped.
            target.unlink(missing_ok=True)
            shutil.copy(Path(made, library), target)
