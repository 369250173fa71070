"""Components in separate terminals."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
from typing import TYPE_CHECKING

from podwire.cluster.spec.plan import LAST_RANGE, claim_address, preferred_range
from tests.support.harness import WARM_PODWIRE

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.harness import Podwire
    from tests.support.warm_podwire import Running

    Process = subprocess.Popen[bytes] | Running


STOP_WITHIN_S = 60.0


class Terminals:
    """Components in the foreground, each with a log of what its terminal would show."""

    def __init__(self, podwire: Podwire) -> None:
        self.podwire = podwire
        self.running: dict[str, Process] = {}

    def open(self, name: str, *argv: str) -> None:
        """Run a command in a new terminal."""
        with self.screen(name).open("wb") as screen:
            self.running[name] = subprocess.Popen(
                list(argv),
                env=self.podwire.env,
                stdin=subprocess.DEVNULL,
                stdout=screen,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    def role(self, name: str, *argv: str) -> None:
        """Start a component of podwire."""
        with self.screen(name).open("wb") as screen, open(os.devnull, "rb") as nothing:
            self.running[name] = WARM_PODWIRE.start(
                argv, self.podwire.env, nothing.fileno(), screen.fileno(), screen.fileno()
            )

    def screen(self, name: str) -> Path:
        return self.podwire.home / f"{name}.screen"

    def interrupt(self, name: str) -> int:
        """Ctrl-C; returns the exit code."""
        process = self.running[name]
        process.send_signal(signal.SIGINT)
        code = process.wait(STOP_WITHIN_S)
        del self.running[name]
        return code

    def close(self) -> None:
        for process in self.running.values():
            process.kill()
            process.wait(STOP_WITHIN_S)


def name_with_free_block(prefix: str) -> str:
    """Return a cluster name whose loopback range no other test's cluster is using.

    Components that are started one by one cannot move to another range, as ``podwire up`` does.
    """
    for number in range(LAST_RANGE):
        name = f"{prefix}{os.getpid()}-{number}"
        with socket.socket(type=socket.SOCK_DGRAM) as claim, contextlib.suppress(OSError):
            claim.bind(claim_address(preferred_range(name)))
            return name
    raise AssertionError("no free loopback range")


def etcd_flags(data: Path, url: str) -> list[str]:
    """The flags a real etcd takes as well."""
    return [
        *("--data-dir", str(data)),
        *("--listen-client-urls", url),
        *("--advertise-client-urls", url),
    ]


def is_up(podwire: Podwire, nodes: int = 2) -> bool:
    done = podwire.podwire("status", "-o", "json", check=False)
    if done.code != 0:
        return False
    status = json.loads(done.out)
    return bool(status["up"]) and len(status["nodes"]) == nodes
