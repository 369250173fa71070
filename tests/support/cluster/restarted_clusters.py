"""Clusters that a test stops and starts again with an edited file, for both ways to launch one."""

from __future__ import annotations

import functools
import json
from typing import TYPE_CHECKING

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.kept_settings import NO_CLUSTER, resuming
from podwire.cluster.spec.shared_settings import SharedSettings
from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.cluster.every_field import File

ETCD = f"http://{OWN_PREFIX}.16.51:2379"
OTHER_ETCD = f"http://{OWN_PREFIX}.16.52:2379"


class Supervised:
    """A cluster of ``podwire up``."""

    def __init__(self, home: Path) -> None:
        self.podwire = Podwire(home, name_with_free_block("f"), builtin_kubectl=True)
        self.podwire.dns = True
        self.path = home / f"{self.podwire.name}.yaml"

    def save(self, file: File) -> None:
        self.path.write_text(json.dumps(file | {"name": self.podwire.name}))

    def start(self, file: File) -> None:
        self.save(file)
        self.podwire.podwire("up", str(self.path), "--detach", "--with-parent")

    def stop(self) -> None:
        self.podwire.podwire("stop")

    def refusal(self, file: File) -> str:
        self.save(file)
        done = self.podwire.podwire("up", str(self.path), "--detach", "--with-parent", check=False)
        assert done.code == 2, done.out
        return done.err

    def close(self) -> None:
        self.podwire.podwire("down", check=False)


class Separate(Supervised):
    """Components in terminals; etcd keeps running."""

    def __init__(self, home: Path, data: Path) -> None:
        super().__init__(home)
        self._terminals = Terminals(self.podwire)
        self._data = data
        self._terminals.role("etcd", "etcd", *etcd_flags(data, ETCD))

    def move_etcd(self, url: str) -> None:
        """Restart etcd with its data at another address."""
        assert self._terminals.interrupt("etcd") == 0
        self._terminals.role("etcd", "etcd", *etcd_flags(self._data, url))

    def _start_control_plane(self, file: File) -> None:
        self.save(file)
        options = [f"--etcd-endpoints={ETCD}"]
        if endpoints := file.get("etcd", {}).get("endpoints"):
            # A control plane that ignored the field would write to the host's default etcd.
            given = SharedSettings(str(self.path), self.path.read_text())
            assert resuming(given, NO_CLUSTER).etcd_endpoints == tuple(endpoints)
            options = []
        self._terminals.role("plane", "controlplane", str(self.path), *options)

    def start(self, file: File) -> None:
        self._start_control_plane(file)
        # An earlier node would start with the last run's settings, and then restart.
        wait_for("the control plane is ready", functools.partial(self._is_ready, "plane"))
        # Only the command line reads a topology's file, and it adds no machine here.
        machines = load_spec(json.dumps(file | {"topology": None})).machines
        for name in (each.name for each in machines):
            self._terminals.role(name, "node", str(self.path), f"--name={name}")
        for name in (each.name for each in machines):
            wait_for(f"{name} is ready", functools.partial(self._is_ready, name))

    def start_node(self, name: str) -> None:
        self._terminals.role(name, "node", str(self.path), f"--name={name}")
        wait_for(f"{name} is ready", functools.partial(self._is_ready, name))

    def stop_node(self, name: str) -> None:
        assert self._terminals.interrupt(name) == 0

    def node_refusal(self, name: str) -> str:
        self._terminals.role(name, "node", str(self.path), f"--name={name}")
        assert self._terminals.running[name].wait(60) == 2
        del self._terminals.running[name]
        return self._terminals.screen(name).read_text()

    def _is_ready(self, name: str) -> bool:
        screen = self._terminals.screen(name).read_text()
        assert self._terminals.running[name].is_running(), screen
        return " ready: " in screen

    def stop(self) -> None:
        for name in [*self._terminals.running][:0:-1]:
            assert self._terminals.interrupt(name) == 0

    def refusal(self, file: File) -> str:
        self._start_control_plane(file)
        assert self._terminals.running.pop("plane").wait(60) == 2
        return self._terminals.screen("plane").read_text()

    def close(self) -> None:
        self._terminals.close()
        super().close()


def launched(launch: str, home: Path, data: Path) -> Supervised:
    """Return a cluster of ``up``, or one of separate components whose etcd stores in ``data``."""
    return Supervised(home) if launch == "up" else Separate(home, data)
