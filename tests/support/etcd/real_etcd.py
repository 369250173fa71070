"""A real etcd as a process."""

from __future__ import annotations

import os
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.etcd.etcd_servers import free_port
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from pathlib import Path


class RealEtcd:
    """One etcd process on a directory; it can be killed and started again."""

    def __init__(self, binary: str, directory: Path) -> None:
        self._binary = binary
        self._directory = directory
        self._client = f"http://127.0.0.1:{free_port()}"
        self._peer = f"http://127.0.0.1:{free_port()}"
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def endpoint(self) -> str:
        return self._client

    def start(self) -> None:
        """Start it and wait until it responds."""
        self.launch()
        wait_for("etcd answers", lambda: self.ctl("endpoint", "health", check=False)[0] == 0)

    def launch(self) -> None:
        """Start it without waiting."""
        with (self._directory / "etcd.log").open("ab") as log:
            self._process = subprocess.Popen(
                [
                    self._binary,
                    *("--name", "default", "--data-dir", str(self._directory / "data")),
                    *(
                        "--listen-client-urls",
                        self._client,
                        "--advertise-client-urls",
                        self._client,
                    ),
                    *("--listen-peer-urls", self._peer),
                    *("--initial-advertise-peer-urls", self._peer),
                    *("--initial-cluster", f"default={self._peer}"),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def kill(self) -> None:
        """As kill -9 does."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(10)

    def ctl(self, *argv: str, check: bool = True) -> tuple[int, str]:
        """Exit code and output of etcdctl."""
        done = subprocess.run(
            ["etcdctl", f"--endpoints={self._client}", *argv],
            env={**os.environ, "ETCDCTL_API": "3"},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        if check and done.returncode:
            pytest.fail(f"etcdctl {' '.join(argv)}: {done.stderr}")
        return done.returncode, done.stdout
