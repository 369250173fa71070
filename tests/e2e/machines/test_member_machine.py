"""A joining machine: rejections, its return after a failure, and its shutdown.

The tests share one cluster, and the last ones take it apart.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from tests.support.harness import wait_for
from tests.support.machines import Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.harness import Done
    from tests.support.machines import Host
    from tests.support.warm_podwire import Running

TOKEN = "0123456789abcdef0123456789abcdef"
PODWIRE = (sys.executable, "-m", "podwire")
# Listens on loopback and relays to the first machine, as ``kubectl port-forward`` does.
FORWARDER = """
import asyncio, sys
async def copy(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
    finally:
        writer.close()
async def relay(reader, writer):
    far_reader, far_writer = await asyncio.open_connection(sys.argv[1], 6444)
    await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))
async def main():
    await (await asyncio.start_server(relay, "127.0.0.1", 6444)).serve_forever()
asyncio.run(main())
"""
HOLD_RANGE = """
import socket, sys
claim = socket.socket(type=socket.SOCK_DGRAM)
claim.bind((f"127.{sys.argv[1]}.0.1", 8470))
print(flush=True)
sys.stdin.read()
"""
OTHER_VERSION = """
import runpy
from podwire.emulator.base import version
version.VERSION = "99.0"
runpy.run_module("podwire", run_name="__main__")
"""


def terminate_child(pid: int) -> None:
    """Send SIGTERM to a command on a host, whose parent has only entered the namespaces."""
    os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGTERM)


class Foreground(NamedTuple):
    """A command that runs until it is stopped, and the file with its output."""

    process: Running
    output: Path

    def terminate(self) -> int:
        """Send SIGTERM to the command, and return its exit code."""
        terminate_child(self.process.pid)
        return self.process.wait(30)  # the grace period of a pod


class Cluster:
    """Machine a is the first, and b has joined in the foreground; c is not part of it."""

    def __init__(self, hosts: Hosts) -> None:
        self.a, self.b, self.c = hosts.add("a"), hosts.add("b", mtu=1450), hosts.add("c", nat=True)
        self._directory = hosts.directory
        self._started: list[Foreground] = []
        for host in (self.a, self.b, self.c):
            host.env |= {"PODWIRE_TOKEN": TOKEN, "PODWIRE_HEALTH": "/dev/shm/health"}
            host.builtin_kubectl = True
        # The member starts first, as pods may.
        self.member = self.join()
        wait_for("b waits", lambda: "waiting for the first" in self.member.output.read_text())
        self.first = self.up()
        self.until_healthy(self.a, self.first)
        self.until_healthy(self.b, self.member)

    def up(self) -> Foreground:
        options = ("--nodes", "1", "--no-dns", "--open", "--images", "source=local")
        return self.start(self.a, "up", "--listen", "0.0.0.0", *options)

    def join(self) -> Foreground:
        return self.start(self.b, "machines", "join", self.a.ip, "--nodes", "1")

    def start(self, host: Host, *argv: str) -> Foreground:
        path = self._directory / f"output-{len(self._started)}"
        self._started.append(Foreground(host.start(argv, path), path))
        return self._started[-1]

    def until_healthy(self, host: Host, command: Foreground) -> None:
        def is_healthy() -> bool:
            assert command.process.is_running(), command.output.read_text()
            return host.run([sys.executable, "-m", "podwire.healthcheck"], check=False).code == 0

        wait_for(f"{host.hostname} is healthy", is_healthy, within_s=120)

    def page(self) -> bool:
        """Whether the first machine's node gets a page from the pod on the member."""
        address = self.a.get("pod", "web")["status"].get("podIP")
        fetch = ("curl", "-s", "-m", "1", f"http://{address}")
        return bool(address) and "nginx" in self.a.node("node-0", *fetch, check=False).out

    def reap(self) -> None:
        for command in self._started:
            command.process.wait(60)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Hosts() as hosts:
        created = Cluster(hosts)
        placed = json.dumps({"spec": {"nodeName": "node-1"}})
        created.b.kubectl("run", "web", "--image=nginx", f"--overrides={placed}")
        wait_for("a page across machines", created.page)
        yield created
    created.reap()


def stored(host: Host, name: str) -> Any:
    return json.loads((host.disk / "podwire" / name).read_text())


def nodes(host: Host) -> dict[str, Any]:
    return {each["name"]: each["nodes"] for each in stored(host, "roster.json")["members"]}


def files(host: Host) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in host.disk.rglob("*") if path.is_file()}


def assert_rejected(done: Done, text: str) -> None:
    assert (done.code, done.out, done.err.count("\n")) == (2, "", 1), done
    assert text in done.err


def test_a_member_gets_no_authority_and_no_access_to_its_host(cluster: Cluster) -> None:
    keys = {path.name for path in (cluster.b.disk / "podwire/pki").glob("*.key")}
    assert keys == {"admin.key", "kubelet.key", "machine.key"}
    assert not any(TOKEN.encode() in data for data in files(cluster.b).values())
    record = stored(cluster.b, "cluster.json")
    assert record["images"] == {"source": "built-in", "hostPaths": []}
    assert "is_open" not in record
    assert "only with --images" in cluster.member.output.read_text()


def test_a_rejected_machine_changes_nothing(cluster: Cluster) -> None:
    a, c = cluster.a, cluster.c
    roster, join = stored(a, "roster.json"), ["machines", "join", a.ip, "--detach"]
    wrong = c.run(["env", f"PODWIRE_TOKEN={'x' * 32}", *PODWIRE, *join], check=False)
    assert_rejected(wrong, "token")
    assert_rejected(
        c.run([sys.executable, "-c", OTHER_VERSION, *join], check=False), "runs Podwire 99.0"
    )
    block = str(stored(a, "cluster.json")["block"])
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with c.spawn([sys.executable, "-c", HOLD_RANGE, block], **pipes) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        assert_rejected(c.podwire(*join, check=False), f"127.{block}.0.0/16")
    assert files(c) == {}

    c.podwire("up", "--detach", "--nodes", "1")
    assert_rejected(c.podwire(*join, check=False), "already running")
    c.podwire("stop")
    before = {path: data for path, data in files(c).items() if path.name != ".podwire.lock"}
    assert_rejected(c.podwire(*join, check=False), "another cluster called 'podwire'")
    assert before.items() <= files(c).items()
    c.podwire("down")
    assert stored(a, "roster.json") == roster


def test_a_laptop_joins_through_a_forwarded_port_and_leaves(cluster: Cluster) -> None:
    a, c = cluster.a, cluster.c
    forwarder = c.spawn([sys.executable, "-c", FORWARDER, a.ip])
    c.podwire("machines", "join", "127.0.0.1", "--nodes", "0", "--detach")
    assert c.node("node-1", "hostname").out == "node-1\n"
    assert len(c.get("nodes")["items"]) == 2
    assert "is down on this machine" in c.podwire("down").out
    assert list(nodes(a)) == ["a", "b"]
    terminate_child(forwarder.pid)
    forwarder.wait()


@pytest.mark.parametrize("keep_disk", [True, False])
def test_a_killed_member_returns_with_its_nodes(cluster: Cluster, keep_disk: bool) -> None:
    a, b, before = cluster.a, cluster.b, nodes(cluster.a)
    subnet = b.node("node-1", "cat", "/run/flannel/subnet.env").out
    b.kill()
    b.boot(keep_disk=keep_disk)
    cluster.member = cluster.join()
    cluster.until_healthy(b, cluster.member)
    assert nodes(a) == before
    assert b.node("node-1", "cat", "/run/flannel/subnet.env").out == subnet
    wait_for("the page", cluster.page)


def test_sigterm_stops_the_first_machine_and_the_member_waits(cluster: Cluster) -> None:
    log = cluster.b.disk / "podwire/logs/supervisor.log"
    assert cluster.first.terminate() == 0
    wait_for("b notices", lambda: "lost the first machine" in log.read_text())
    assert cluster.b.node("node-1", "hostname").out == "node-1\n"
    cluster.first = cluster.up()
    cluster.until_healthy(cluster.a, cluster.first)
    wait_for("the page", cluster.page)
    assert cluster.b.get("pod", "web")["spec"]["nodeName"] == "node-1"


def test_sigterm_stops_a_member_and_start_resumes_it(cluster: Cluster) -> None:
    assert cluster.member.terminate() == 0
    assert "has joined" in cluster.b.podwire("start").out
    wait_for("the page", cluster.page)


def test_a_removed_machine_stops_and_cannot_resume(cluster: Cluster) -> None:
    a, c = cluster.a, cluster.c
    member = cluster.start(c, "machines", "join", a.ip, "--nodes", "0")
    cluster.until_healthy(c, member)
    a.podwire("machines", "remove", "c")
    assert member.process.wait(60) == 2
    assert "removed" in member.output.read_text().splitlines()[-1]
    resumed = c.podwire("start", check=False)
    assert (resumed.code, resumed.err.count("\n")) == (2, 1)
    assert "removed" in resumed.err


def test_a_removed_machine_joins_again_with_its_old_disk(cluster: Cluster) -> None:
    """As a pod of the chart does, whose claim has outlived a shrink."""
    a, c = cluster.a, cluster.c
    c.podwire("down", check=False)
    for _ in range(2):
        member = cluster.start(c, "machines", "join", a.ip, "--nodes", "1")
        cluster.until_healthy(c, member)
        a.kubectl("wait", "--for=condition=Ready", "node", "-l", "podwire.dev/machine=c")
        member.terminate()
        a.podwire("machines", "remove", "--force", "c")
        assert (c.disk / "podwire").exists()


def test_down_on_the_first_machine_stops_all_machines(cluster: Cluster) -> None:
    cluster.a.podwire("down")
    wait_for("b has no files", lambda: not (cluster.b.disk / "podwire").exists())


def test_a_machine_with_the_disk_of_an_old_cluster_joins_the_new_one(cluster: Cluster) -> None:
    """As a pod of the chart does, if only the first machine's claim was deleted."""
    a, c = cluster.a, cluster.c
    cluster.until_healthy(a, cluster.up())
    member = cluster.start(c, "machines", "join", a.ip, "--nodes", "1")
    cluster.until_healthy(c, member)
    assert "part of the old one was renamed" in member.output.read_text()
    a.podwire("down")
