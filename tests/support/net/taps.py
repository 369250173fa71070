"""Captures that run while a test does something: podwire's own and tcpdump's."""

from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import time
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import WARM_PODWIRE

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path
    from typing import IO

    from tests.support.harness import Podwire
    from tests.support.warm_podwire import Running

READY_WITHIN_S = 60.0
END_WITHIN_S = 10.0


@contextlib.contextmanager
def running(podwire: Podwire, argv: list[str], ready: str) -> Iterator[None]:
    """Start a capture, wait for ``ready`` on stderr, and stop it afterwards as Ctrl-C does."""
    process = subprocess.Popen(
        argv,
        env=podwire.env,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
    )
    assert process.stderr is not None
    with process.stderr as said, _ending(" ".join(argv), process):
        _until_said(" ".join(argv), said, ready.encode())
        yield


@contextlib.contextmanager
def _ending(what: str, process: subprocess.Popen[bytes] | Running) -> Iterator[None]:
    """Stop a capture when the ``with`` block exits."""
    try:
        yield
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(END_WITHIN_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait(END_WITHIN_S)
            pytest.fail(f"{what}: still there {END_WITHIN_S} s after SIGINT")


def _until_said(what: str, stderr: IO[bytes], ready: bytes) -> None:
    said = b""
    deadline = time.monotonic() + READY_WITHIN_S
    while ready not in said:
        left = max(0.0, deadline - time.monotonic())
        if not select.select([stderr], [], [], left)[0]:
            pytest.fail(f"{what}: not ready within {READY_WITHIN_S} s: {said.decode()}")
        line = stderr.readline()
        if not line:
            pytest.fail(f"{what}: ended: {said.decode()}")
        said += line


def capture_command(podwire: Podwire, *argv: str) -> list[str]:
    return [
        sys.executable,
        "-m",
        "podwire.cli.main",
        "capture",
        "--name",
        podwire.name,
        *argv,
    ]


@contextlib.contextmanager
def captures(
    podwire: Podwire, places: dict[str, tuple[str, ...]], directory: Path
) -> Iterator[None]:
    """Capture at several places concurrently, each into ``<name>.pcapng``."""
    with contextlib.ExitStack() as stack:
        screens = {}
        for name, place in places.items():
            words = ["capture", "--name", podwire.name, *place]
            words += ["-w", str(directory / f"{name}.pcapng")]
            readable, writable = os.pipe()
            screens[name] = stack.enter_context(open(readable, "rb"))
            with open(writable, "wb"), open(os.devnull, "r+b") as nothing:
                streams = (nothing.fileno(), nothing.fileno(), writable)
                process = WARM_PODWIRE.start(words, podwire.env, *streams)
            stack.enter_context(_ending(name, process))
        for name, screen in screens.items():
            _until_said(name, screen, b"capturing on")
        yield


def decoded(podwire: Podwire, path: Path, *argv: str) -> str:
    """Return tcpdump's decoding of a capture file."""
    return podwire.run(["tcpdump", *argv, "-nr", str(path)]).out


# A header line of `tcpdump -v`, and the line of the packet itself.
_PACKET = re.compile(r"ttl (\d+), .*\n +(\S+) > (\S+):")


def hops(text: str) -> list[tuple[str, str, int]]:
    """(source, destination, ttl) of each packet of ``tcpdump -v``, inner ones too."""
    return [(src, dst, int(ttl)) for ttl, src, dst in _PACKET.findall(text)]
