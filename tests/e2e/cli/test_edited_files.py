"""Separately started components report an edit of their cluster file, with a working command."""

from __future__ import annotations

import contextlib
import re
import signal
import subprocess
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_an_edit_stops_nothing_until_its_command_applies_it(home: Path) -> None:
    podwire = Podwire(home, name_with_free_block("e"))
    etcd, file = f"http://{OWN_PREFIX}.14.51:2379", home / "edited.yaml"
    cluster = ("--cluster", podwire.name)

    def save(network: str) -> None:
        """Replace the file, as many editors do."""
        (home / "new.yaml").write_text(f"dns: false\nnetwork: {network}\n")
        (home / "new.yaml").replace(file)

    def status() -> str:
        return podwire.podwire("status", check=False).out

    def until_logged(name: str, text: str) -> None:
        wait_for(f"{name} logs {text!r}", lambda: text in terminals.screen(name).read_text())

    save("{type: flannel}")
    with contextlib.closing(Terminals(podwire)) as terminals:
        terminals.role("etcd", "etcd", *etcd_flags(home / "edited.etcd", etcd))
        terminals.role("plane", "controlplane", str(file), *cluster, f"--etcd-endpoints={etcd}")
        terminals.role("node-0", "node", *cluster, "--name=node-0")
        wait_for("the cluster is up", lambda: is_up(podwire, nodes=1))

        save("{type: callico}")
        wait_for("status has the error", lambda: "'callico' is not a known network" in status())
        terminals.running["plane"].send_signal(signal.SIGUSR1)
        until_logged("plane", "not restarting")

        save("{type: gossip}")
        terminals.role("node-1", "node", str(file), *cluster, "--name=node-1")
        wait_for("the new node joins", lambda: is_up(podwire))
        for name in ("plane", "node-0", "node-1"):
            until_logged(name, f"{file} has changed")
        assert terminals.screen("plane").read_text().count("has changed") == 1
        assert podwire.status()["network"] == "flannel"

        [command] = re.findall(r"To apply the change, run: (.*)", podwire.podwire("status").out)
        subprocess.run(["sh", "-c", command], check=True)
        for name in ("plane", "node-0", "node-1"):
            until_logged(name, "received SIGUSR1; restarting")

        def is_applied() -> bool:
            return is_up(podwire) and podwire.status()["network"] == "gossip"

        wait_for("the edit is applied", is_applied)
        assert "edited.yaml" not in podwire.podwire("status").out
