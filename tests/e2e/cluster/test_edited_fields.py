"""A restart applies each edited field of the cluster file, or refuses it and changes nothing.

The edits come from the schema.  A cluster first runs without all the fields that a restart is said
to apply, and then restarts with them; the checks of ``test_every_field.py`` measure their effects.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from tests.support.cluster.every_field import NETWORKS
from tests.support.cluster.field_checks import CHECKS, expect, manifest, start_pods
from tests.support.cluster.field_edits import FILES, edits_of
from tests.support.harness import Podwire, wait_for
from tests.support.loopback import OWN_PREFIX
from tests.support.terminals import Terminals, etcd_flags, name_with_free_block

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.cluster.every_field import File

pytestmark = pytest.mark.e2e
ETCD = f"http://{OWN_PREFIX}.16.51:2379"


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
        self._terminals.role("etcd", "etcd", *etcd_flags(data, ETCD))

    def _start_control_plane(self, file: File) -> None:
        self.save(file)
        self._terminals.role("plane", "controlplane", str(self.path), f"--etcd-endpoints={ETCD}")

    def start(self, file: File) -> None:
        self._start_control_plane(file)
        # An earlier node would start with the last run's settings, and then restart.
        wait_for("the control plane is ready", functools.partial(self._is_ready, "plane"))
        machines = load_spec(json.dumps(file)).machines
        for name in (each.name for each in machines):
            self._terminals.role(name, "node", str(self.path), f"--name={name}")
        for name in (each.name for each in machines):
            wait_for(f"{name} is ready", functools.partial(self._is_ready, name))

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


@pytest.fixture
def cluster(
    launch: str, home: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Supervised]:
    monkeypatch.setenv("PODWIRE_HOME", str(home))
    cluster = Supervised(home) if launch == "up" else Separate(home, tmp_path / "etcd")
    with contextlib.closing(cluster):
        yield cluster


def pod_nodes(file: File) -> list[str]:
    spec = load_spec(json.dumps(file))
    return [spec.node_name(node) for node in spec.nodes if node.takes_pods]


def create_old_objects(cluster: Podwire, node: str) -> None:
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "nginx"}]}
    service = {"selector": {"app": "old"}, "ports": [{"port": 80}]}
    items = [manifest("Pod", "old", spec=spec), manifest("Service", "old", spec=service)]
    cluster.kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, items)))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/old", "--timeout=90s")


async def old_service_responds(cluster: podwire.Cluster) -> None:
    address = (await cluster.get("service/old"))["spec"]["clusterIP"]
    host = f"[{address}]" if ":" in address else address
    await expect(cluster, "probe", f"curl -sm 2 {host}", "Welcome to nginx")


# Separate components have no racks.
CASES = [(x, y) for x in ("up", "separate") for y in FILES if (x, y) != ("separate", "routed")]


@pytest.mark.thorough(
    *(f"{x}-{y}" for x, y in CASES if (x, y) not in (("up", "shared"), ("separate", "flannel")))
)
@pytest.mark.timeout(400)
@pytest.mark.parametrize(("launch", "group"), CASES)
def test_each_field_is_applied_or_refused(launch: str, group: str, cluster: Supervised) -> None:
    file = FILES[group]
    edits = edits_of(launch, file)
    checks = {function for function, _ in CHECKS[group]}
    before = edits.before
    if group in NETWORKS:
        # This field can change only to its default, whose effect the check of Services needs.
        before = before | {"dns": False}
        both = (*CHECKS["all"], *CHECKS[group])
        checks = {function for function, fields in both if {*fields} & {*edits.applied}}
    cluster.start(before)
    create_old_objects(cluster.podwire, pod_nodes(file)[0])
    cluster.stop()
    for path, edited in edits.refused.items():
        assert " cannot change" in cluster.refusal(edited), path
    cluster.start(file)

    async def main() -> list[str]:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await start_pods(attached, *pod_nodes(file))
            functions = [old_service_responds, *checks]
            runs = (function(attached) for function in functions)
            errors = zip(
                functions, await asyncio.gather(*runs, return_exceptions=True), strict=True
            )
            return [f"{each.__name__}: {error!r}" for each, error in errors if error is not None]

    failures = podwire.run(main)
    assert not failures, "\n".join(failures)


@pytest.mark.thorough("*-calico", "*-gossip")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip"])
@pytest.mark.parametrize("launch", ["separate"])
def test_a_second_ip_family_is_added(network: str, cluster: Supervised) -> None:
    file = {"nodes": 2, "dns": False, "network": network}
    cluster.start(file)
    create_old_objects(cluster.podwire, "node-0")
    cluster.stop()
    cluster.start(file | {"ipFamily": "dual"})

    async def main() -> None:
        async with podwire.Cluster.attach(cluster.podwire.name) as attached:
            await start_pods(attached, "node-0", "node-1")
            addresses = "kubectl get pod old -o jsonpath={.status.podIPs}"
            found = await expect(attached, "node-0", addresses, r"fd00:[0-9a-f:]+")
            await expect(attached, "probe", f"curl -sm 2 [{found[0]}]", "Welcome to nginx")

    podwire.run(main)
