"""etcd comes back with a backup, or with nothing, while all other components keep running."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.etcd.client import EtcdClient
from tests.support.etcd.etcd_servers import NO_REAL_ETCD, disk_etcd, free_port, real_etcd_binary
from tests.support.etcd.real_etcd import RealEtcd
from tests.support.harness import Podwire, wait_for
from tests.support.terminals import Terminals, etcd_flags, is_up, name_with_free_block

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

WELCOME = "<title>Welcome to nginx!</title>"
WARNING = "etcd's data was replaced, as by a restored backup"
NODES = ("node-0", "node-1")
COMPONENTS = ("controlplane", *NODES)


class EmbeddedEtcd:
    """``podwire etcd``, with the methods of ``RealEtcd``."""

    def __init__(self, terminals: Terminals, directory: Path) -> None:
        self._terminals, self._data = terminals, directory / "data"
        self.endpoint = f"http://127.0.0.1:{free_port()}"

    def start(self) -> None:
        self._terminals.role("etcd", "etcd", *etcd_flags(self._data, self.endpoint))
        wait_for("etcd is ready", lambda: "ready:" in self._terminals.screen("etcd").read_text())

    def kill(self) -> None:
        self._terminals.interrupt("etcd")


class Lab:
    """Separately started components, and copies of etcd's data."""

    def __init__(self, terminals: Terminals, etcd: EmbeddedEtcd | RealEtcd, files: Path) -> None:
        self.terminals, self.podwire, self.etcd = terminals, terminals.podwire, etcd
        self._data, self._backup = files / "data", files / "backup"

    def back_up(self) -> None:
        self.etcd.kill()
        shutil.copytree(self._data, self._backup)
        self.etcd.start()
        self.until("create", "configmap", "after-backup")

    def advance_backup(self, revisions: int) -> None:
        """Write to the backup at another address."""

        async def write() -> None:
            async with (
                disk_etcd(self._backup, durability="none") as server,
                EtcdClient([server.endpoint]) as client,
            ):
                for _ in range(revisions):
                    await client.put(b"filler", b"")

        asyncio.run(write())

    def replace_data(self, *, restores: bool) -> None:
        self.etcd.kill()
        shutil.rmtree(self._data)
        if restores:
            self._backup.rename(self._data)
        self.etcd.start()

    def until(self, *argv: str) -> None:
        wait_for(" ".join(argv), lambda: self.podwire.kubectl(*argv, check=False).code == 0)

    def warnings(self) -> list[int]:
        return [self.terminals.screen(each).read_text().count(WARNING) for each in COMPONENTS]

    def start_pods(self, app: str) -> None:
        """Start a pod on each node, behind a Service."""
        for node in NODES:
            placed = json.dumps({"spec": {"nodeSelector": {"kubernetes.io/hostname": node}}})
            options = ("--image=nginx", f"--labels=app={app}", f"--overrides={placed}")
            self.until("run", f"{app}-{node}", *options)
            self.podwire.kubectl("get", "pod", f"{app}-{node}")
        self.podwire.kubectl("create", "service", "nodeport", app, "--tcp=80")

    def wait_for_traffic(self, *apps: str) -> None:
        """Wait until the last app's pod on node-0 reaches all pods on node-1, and all Services."""

        def reaches(target: str) -> bool:
            argv = ("exec", f"{apps[-1]}-node-0", "--", "curl", "-sm2", f"http://{target}")
            return WELCOME in self.podwire.kubectl(*argv, check=False).out

        def reaches_pod(name: str) -> bool:
            ip = self.podwire.get("pod", name)["status"].get("podIP")
            return bool(ip) and reaches(ip)

        for app in apps:
            wait_for(f"{app}'s pod responds", lambda app=app: reaches_pod(f"{app}-node-1"))
            wait_for(f"{app}'s Service responds", lambda app=app: reaches(app))
        pods = self.podwire.get("pods")["items"]
        addresses = [ip for pod in pods if (ip := pod["status"].get("podIP"))]
        assert len({*addresses}) == len(addresses)


@contextlib.contextmanager
def running(home: Path, files: Path, server: str, network: str) -> Iterator[Lab]:
    podwire = Podwire(home, name_with_free_block(f"h{server[0]}{network[0]}"))
    terminals = Terminals(podwire)
    with contextlib.ExitStack() as stack:
        stack.callback(terminals.close)
        etcd: EmbeddedEtcd | RealEtcd
        if server == "embedded":
            etcd = EmbeddedEtcd(terminals, files)
        elif binary := real_etcd_binary():
            etcd = RealEtcd(binary, files)
            stack.callback(etcd.kill)
        else:
            pytest.skip(NO_REAL_ETCD)
        etcd.start()
        shared = ("--cluster", podwire.name, "--etcd-endpoints", etcd.endpoint)
        terminals.role("controlplane", "controlplane", *shared, "--network", network)
        for node in NODES:
            terminals.open(node, sys.executable, "-m", "podwire", "node", "--name", node, *shared)
        podwire.env["KUBECONFIG"] = str(home / podwire.name / "kubeconfig")
        wait_for("all components are ready", lambda: is_up(podwire))
        yield Lab(terminals, etcd, files)


@pytest.mark.thorough("embedded-flannel", "embedded-calico", "real-flannel")
@pytest.mark.parametrize("network", ["flannel", "calico"])
@pytest.mark.parametrize("server", ["embedded", "real"])
def test_a_cluster_continues_with_a_backup_and_then_with_an_empty_etcd(
    tmp_path: Path, home: Path, server: str, network: str
) -> None:
    with running(home, tmp_path, server, network) as lab:
        podwire = lab.podwire
        lab.start_pods("kept")
        lab.wait_for_traffic("kept")
        lab.back_up()
        lab.start_pods("lost")
        lab.wait_for_traffic("lost")
        assert lab.warnings() == [0, 0, 0]
        lost = podwire.get("service", "lost")
        port, version = lost["spec"]["ports"][0]["nodePort"], lost["metadata"]["resourceVersion"]

        lab.replace_data(restores=True)
        wait_for("all components have noticed", lambda: lab.warnings() == [1, 1, 1])
        lab.start_pods("new")
        lab.wait_for_traffic("kept", "new")
        assert "NotFound" in podwire.kubectl("get", "pod", "lost-node-0", check=False).err
        # The lost Service's addresses are free.
        podwire.kubectl("create", "service", "nodeport", "heir", "--tcp=80", f"--node-port={port}")
        address = f"--clusterip={lost['spec']['clusterIP']}"
        podwire.kubectl("create", "service", "clusterip", "other-heir", "--tcp=80", address)
        watch = f"/api/v1/services?watch=true&timeoutSeconds=5&resourceVersion={version}"
        assert json.loads(podwire.kubectl("get", "--raw", watch).out)["object"]["code"] == 410

        lab.replace_data(restores=False)
        wait_for("all components have noticed", lambda: lab.warnings() == [2, 2, 2])
        lab.start_pods("first")
        lab.wait_for_traffic("first")
        assert lab.warnings() == [2, 2, 2]
        for component in COMPONENTS:
            assert "Traceback" not in lab.terminals.screen(component).read_text()


@pytest.mark.thorough("calico", "gossip")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip"])
def test_a_backup_whose_revision_has_caught_up_is_noticed(
    tmp_path: Path, home: Path, network: str
) -> None:
    with running(home, tmp_path, "embedded", network) as lab:
        lab.back_up()
        lab.start_pods("lost")
        lab.advance_backup(1000)
        lab.replace_data(restores=True)
        wait_for("all components have noticed", lambda: lab.warnings() == [1, 1, 1])
        assert "it lacks the change" in lab.terminals.screen("controlplane").read_text()
        lab.start_pods("new")
        lab.wait_for_traffic("new")


@pytest.mark.thorough(repeats="test_a_cluster_continues_with_a_backup_and_then_with_an_empty_etcd")
@pytest.mark.parametrize("network", ["flannel", "calico"])
def test_nodes_recover_if_the_control_plane_starts_after_the_replacement(
    tmp_path: Path, home: Path, network: str
) -> None:
    with running(home, tmp_path, "embedded", network) as lab:
        lab.start_pods("lost")
        lab.wait_for_traffic("lost")
        lab.terminals.interrupt("controlplane")
        lab.replace_data(restores=False)
        shared = ("--cluster", lab.podwire.name, "--etcd-endpoints", lab.etcd.endpoint)
        lab.terminals.role("controlplane", "controlplane", *shared, "--network", network)
        lab.start_pods("first")
        lab.wait_for_traffic("first")
        assert lab.warnings() == [0, 1, 1]
