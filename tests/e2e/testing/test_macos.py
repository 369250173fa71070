"""Clusters run under the imitation of macOS, and the features of Linux are rejected there."""

from __future__ import annotations

import os
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.real_time import NEEDS_LINUX
from tests.support import macos
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def python(*arguments: object, on_macos: bool = True, **variables: object) -> tuple[int, str, str]:
    environment = macos.environment() if on_macos else dict(os.environ)
    environment |= {name: str(value) for name, value in variables.items()}
    command = [sys.executable, *map(str, arguments)]
    done = subprocess.run(command, env=environment, cwd=ROOT, capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


def test_the_imitation_differs_from_linux() -> None:
    program = """
import errno, os, signal, socket, sys
print(sys.platform, repr(OSError(errno.ETIMEDOUT, os.strerror(60))), repr(OSError(111, "")))
print(int(signal.SIGUSR1), int(socket.AF_INET6), socket.EAI_NONAME, hasattr(errno, "ENONET"))
open("/proc/self/statm")
"""
    _, out, err = python("-c", program)
    assert out == "darwin TimeoutError(60, 'Operation timed out') OSError(111, '')\n30 30 8 False\n"
    assert "FileNotFoundError" in err


def test_the_imitation_has_the_limits_of_macos() -> None:
    program = """
import os, resource, socket
udp = socket.socket(type=socket.SOCK_DGRAM)
for call in (
    lambda: socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET),
    lambda: udp.getsockopt(socket.IPPROTO_UDP, 103),
    lambda: udp.bind(("127.77.0.1", 0)),
    lambda: os.stat("/proc/self"),
):
    try:
        call()
    except OSError as error:
        print(error.errno)
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
"""
    assert python("-c", program)[1].split() == ["43", "42", "49", "2", "256"]


def test_failing_commands_print_the_same_as_on_linux(tmp_path: Path) -> None:
    script = ROOT / "tests/support/macos/transcript.py"
    # The shared home has other tests' clusters, whose removal needs modules that the script hides.
    code, out, err = on_linux = python(script, on_macos=False, PODWIRE_HOME=tmp_path)
    assert (code, err) == (0, "")
    for text in ("refused (111)", "Connection timed out (110)", "Directory not empty", "[138]"):
        assert text in out
    assert python(script, PODWIRE_HOME=tmp_path) == on_linux


def test_users_code_under_the_plugin() -> None:
    files = ("tests/sim/testing/test_host_numbers.py", "tests/unit/emulator/base/test_linux.py")
    chosen = ("-k", "test_host_numbers or class_of_the_host")
    code, out, _ = python("-m", "pytest", "-q", "-p", "no:cacheprovider", *files, *chosen)
    assert code == 0, out


@pytest.mark.thorough("learn*", "reach*")
@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("--help", "run a cluster"),
        ("up --help", "--nodes"),
        ("learn verify overlay", "overlay"),
        ("reach examples/reach/shop.yaml", "Open connections"),
    ],
)
def test_a_subcommand_without_real_time_works(words: str, text: str, tmp_path: Path) -> None:
    code, out, err = python("-m", "podwire", *words.split(), PODWIRE_HOME=tmp_path)
    assert code == 0, err
    assert text in out


def test_doctor_passes_and_names_what_needs_linux(tmp_path: Path) -> None:
    code, out, err = python("-m", "podwire", "doctor", PODWIRE_HOME=tmp_path)
    assert (code, err) == (0, ""), out
    assert out.endswith(f" {NEEDS_LINUX}.\n")


def test_features_of_linux_are_rejected_before_anything_is_created(tmp_path: Path) -> None:
    features = {
        "kind create cluster": "'podwire kind'",
        "machines": "'podwire machines'",
        "run --name app -- true": "'podwire run'",
        "join node-0 -- true": "'podwire join'",
        "up --listen 127.0.0.1:7946": "a cluster on many machines",
        "up --images source=local": "a cluster with real images",
        f"up --kubernetes {tmp_path}": "a real control plane",
    }
    program = "import sys, podwire.command as c; print(*(c.main(x.split()) for x in sys.argv[1:]))"
    _, out, err = python("-c", program, *features, PODWIRE_HOME=tmp_path / "home", TMPDIR=tmp_path)
    assert err.splitlines() == [f"podwire: {each} {NEEDS_LINUX}" for each in features.values()]
    assert out.split() == ["2"] * len(features)
    assert list(tmp_path.iterdir()) == []
