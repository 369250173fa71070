"""The Dockerfile's steps that depend on the base image, run by a shell with stand-in programs."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

LINES = (ROOT / "Dockerfile").read_text().replace("\\\n", "").splitlines()
MANAGERS = ("apt-get", "dnf", "microdnf")


def run_step(base: Path, packet_path: str, **programs: str) -> subprocess.CompletedProcess[str]:
    """Run the step with only Python and these shell scripts on the PATH."""
    for name, script in {"python3": f'exec {sys.executable} "$@"', **programs}.items():
        (base / name).write_text(f"#!/bin/sh\n{script}\n")
        (base / name).chmod(0o755)
    (step,) = (line.removeprefix("RUN ") for line in LINES if "can_compile" in line)
    env = {"PATH": str(base), "PACKET_PATH": packet_path}
    return subprocess.run(
        ["/bin/sh", "-c", step], cwd=base, env=env, capture_output=True, text=True
    )


@pytest.mark.parametrize("programs", [{}, *({name: "exit 100"} for name in MANAGERS)], ids=str)
def test_without_a_compiler_the_error_names_the_build_argument(
    tmp_path: Path, programs: dict[str, str]
) -> None:
    done = run_step(tmp_path, "compiled", **programs)
    assert done.returncode == 1
    assert "--build-arg PACKET_PATH=pure" in done.stderr


@pytest.mark.parametrize("manager", MANAGERS)
def test_the_package_manager_installs_the_compiler_and_trusts_the_private_ca(
    tmp_path: Path, manager: str
) -> None:
    (tmp_path / "authorities.pem").touch()
    programs = {manager: 'echo "$*" >installed', "cc": "[ -e installed ]"}
    assert run_step(tmp_path, "compiled", **programs).returncode == 0
    assert re.search(r"/authorities\.pem .*gcc", (tmp_path / "installed").read_text())


@pytest.mark.parametrize(("packet_path", "cc"), [("pure", "exit 1"), ("compiled", "exit 0")])
def test_nothing_is_installed_needlessly(tmp_path: Path, packet_path: str, cc: str) -> None:
    assert run_step(tmp_path, packet_path, cc=cc, dnf=": >installed").returncode == 0
    assert not (tmp_path / "installed").exists()


def test_an_unknown_packet_path_is_rejected(tmp_path: Path) -> None:
    done = run_step(tmp_path, "fast")
    assert done.stderr == "podwire: PACKET_PATH is 'fast'; use compiled or pure\n"
    assert done.returncode == 2


def test_the_default_target_is_the_runtime_image() -> None:
    assert LINES[-1] == "FROM runtime"


@pytest.mark.parametrize(
    ("glibc", "is_installed"), [("2.36", False), ("2.39", True), ("2.41", True)]
)
def test_orjson_is_installed_if_its_wheel_runs_on_the_base(
    tmp_path: Path, glibc: str, is_installed: bool
) -> None:
    programs = tmp_path / "venv/bin"
    programs.mkdir(parents=True)
    for name, script in {"getconf": f"echo glibc {glibc}", "pip": 'echo "$@"'}.items():
        (programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (programs / name).chmod(0o755)
    (step,) = (line.removeprefix("RUN ") for line in LINES if "GNU_LIBC_VERSION" in line)
    env = {"PATH": f"{programs}:{os.environ['PATH']}"}
    output = subprocess.check_output(["/bin/sh", "-c", step], cwd=tmp_path, env=env, text=True)
    assert ("-r requirements-image.lock" in output) == is_installed
