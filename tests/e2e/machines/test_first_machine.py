"""The first machine admits and removes machines and nodes, and restarts without losing any."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.etcd.etcd_servers import NO_REAL_ETCD, real_etcd_binary
from tests.support.harness import wait_for
from tests.support.machines import Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.harness import Done
    from tests.support.machines import Host

TOKEN = "0123456789abcdef0123456789abcdef"
PASSWORD = "only-on-the-first"
ENABLE_AUTH = f"""
import json, urllib.request
for path, body in (
    ("user/add", dict(name="root", password="{PASSWORD}")),
    ("user/grant", dict(user="root", role="root")),
    ("enable", dict()),
):
    urllib.request.urlopen("http://127.0.0.1:2379/v3/auth/" + path, json.dumps(body).encode())
"""
PRINT_INTERCONNECT_PID = """
import pathlib, socket, struct, sys
client = socket.socket(socket.AF_UNIX)
client.connect(str(pathlib.Path(sys.argv[1]).with_stem("gateway")))
print(*struct.unpack("i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 4)))
"""


def up(host: Host, *options: str) -> Done:
    return host.podwire("up", "--detach", "--listen", host.ip, *options)


def join(host: Host, first: Host, *options: str) -> Done:
    host.env["PODWIRE_TOKEN"] = TOKEN
    return host.podwire("machines", "join", first.ip, "--detach", *options, check=False)


def machines(host: Host) -> dict[str, Any]:
    return {each["name"]: each for each in json.loads(host.podwire("machines", "-o", "json").out)}


def nodes_of(host: Host, machine: str) -> list[str]:
    items = host.get("nodes", "-l", f"podwire.dev/machine={machine}")["items"]
    return [each["metadata"]["name"] for each in items]


def reaches(host: Host, source: str, target: str) -> bool:
    """Whether a node reaches another's end of the overlay."""
    address = host.node(target, "cat", "/run/flannel/subnet.env").out.split("SUBNET=")[1]
    ping = ("ping", "-c1", "-W1", address.partition("/")[0].rpartition(".")[0] + ".0")
    return host.node(source, *ping, check=False).code == 0


@pytest.fixture(scope="module")
def hosts() -> Iterator[Hosts]:
    with Hosts() as created:
        yield created


@pytest.fixture(scope="module")
def cluster(hosts: Hosts) -> tuple[Host, Host, Host]:
    """Machine a has one node; b has two and c one, and they join at the same time."""
    a, b, c = map(hosts.add, "abc")
    a.env["PODWIRE_TOKEN"] = TOKEN
    with ThreadPoolExecutor() as pool:
        joins = [pool.submit(join, each, a, "--nodes", n) for each, n in ((b, "2"), (c, "1"))]
        output = up(a, "--nodes", "1").out
        assert [each.result().code for each in joins] == [0, 0], joins[0].result().err
    assert f"podwire machines join {a.ip} " in output
    assert TOKEN not in output
    del a.env["PODWIRE_TOKEN"]
    return a, b, c


def test_a_second_machine_with_a_name_in_use_changes_nothing(
    hosts: Hosts,
    cluster: tuple[Host, Host, Host],
) -> None:
    a = cluster[0]
    assert sorted(name for each in "abc" for name in nodes_of(a, each)) == [
        f"node-{number}" for number in range(4)
    ]
    roster = (a.disk / "podwire/roster.json").read_text()
    done = join(hosts.add("d"), a, "--machine", "b")
    assert (done.code, done.err.count("\n")) == (2, 1)
    assert "'b' is already running" in done.err
    assert (a.disk / "podwire/roster.json").read_text() == roster


def test_nodes_are_added_and_removed_from_another_machine(cluster: tuple[Host, Host, Host]) -> None:
    a, b, c = cluster
    rejected = c.podwire("nodes", "add", "extra", "--overcommit", check=False)
    assert (rejected.code, "overcommit: not supported" in rejected.err) == (2, True)
    assert c.podwire("nodes", "add", "extra", "--machine", "b").out == "extra joined\n"
    assert "extra" in nodes_of(a, "b")
    wait_for("a route to the added node", lambda: reaches(a, "node-0", "extra"))
    assert (b.disk / "podwire/nodes/extra").exists()
    assert c.podwire("nodes", "remove", "extra").out == "extra left\n"
    assert "extra" not in nodes_of(a, "b")
    assert not (b.disk / "podwire/nodes/extra").exists()


def test_the_first_machine_restarts_and_removes_a_lost_one(
    cluster: tuple[Host, Host, Host],
) -> None:
    a, b, c = cluster
    b.kubectl("create", "configmap", "kept")
    before = {node["name"]: node["underlay"] for node in a.status()["nodes"]}
    [lost] = nodes_of(a, "c")
    c.unplug()
    a.kill()
    a.boot()
    up(a, "--nodes", "1")
    assert a.podwire("machines", "token").out == f"{TOKEN}\n"
    assert {node["name"]: node["underlay"] for node in a.status()["nodes"]} == before
    wait_for("b to reconnect", lambda: machines(a)["b"]["nodes_ready"] == 2)
    assert b.get("configmap", "kept")
    wait_for("packets to the first machine", lambda: reaches(b, nodes_of(b, "b")[0], "node-0"))

    wait_for("c to be lost", lambda: machines(b)["c"]["lost"])
    assert f"{lost} left" in b.podwire("machines", "remove", "c").out
    assert ([*machines(a)], nodes_of(a, "c")) == (["a", "b"], [])
    wait_for("c's route to go", lambda: a.node("node-0", "ip", "route").out.count("onlink") == 2)
    c.plug()
    wait_for("c to be rejected", lambda: "podwire down" in c.podwire("status", check=False).err)
    advice = c.podwire("status", check=False).err
    assert "was removed" in advice
    assert "podwire start" not in advice
    assert [*machines(a)] == ["a", "b"]


@pytest.mark.skipif(real_etcd_binary() is None, reason=NO_REAL_ETCD)
def test_only_the_first_machine_reaches_an_external_etcd() -> None:
    with Hosts() as hosts:
        a, b = map(hosts.add, "ab")
        options = ("--unsafe-no-fsync", "--bcrypt-cost=4", f"--data-dir={a.home}/external")
        with a.spawn([str(real_etcd_binary()), *options], stderr=subprocess.DEVNULL):
            try:
                enable = [sys.executable, "-c", ENABLE_AUTH]
                wait_for("etcd to start", lambda: a.run(enable, check=False).code == 0)
                a.env["PODWIRE_TOKEN"] = TOKEN
                etcd = ("--etcd-endpoints", "http://127.0.0.1:2379", "--user", f"root:{PASSWORD}")
                up(a, "--nodes", "0", *etcd)
                done = join(b, a, "--nodes", "2")
                assert done.code == 0, done.err
                wait_for("routes from etcd", lambda: reaches(b, "node-0", "node-1"))
                assert PASSWORD not in b.podwire("status", "-o", "json").out
                files = (path for path in b.disk.rglob("*") if path.is_file())
                assert not [path for path in files if PASSWORD.encode() in path.read_bytes()]
            finally:
                a.kill()


@contextlib.contextmanager
def resumed_and_interrupted(host: Host, *words: str) -> Iterator[None]:
    """Stop a machine, resume it in the foreground with a subcommand, and press Ctrl-C.

    The block runs while the machine stops.
    """
    host.podwire("stop")
    with host.spawn([sys.executable, "-m", "podwire", *words], stdout=subprocess.PIPE) as process:
        assert any("Ctrl-C" in line for line in process.stdout)
        host.run(["sh", "-c", f"kill -INT {host.status()['supervisor']['pid']}"])
        yield
        assert "'podwire start --name podwire' resumes it" in process.stdout.read()


def interconnect_pid(host: Host) -> int:
    control = machines(host)[host.hostname]["control"]
    return int(host.run([sys.executable, "-c", PRINT_INTERCONNECT_PID, control]).out)


def test_ctrl_c_keeps_the_parts_of_a_resumed_cluster() -> None:
    with Hosts() as hosts:
        a, b = map(hosts.add, "ab")
        a.env["PODWIRE_TOKEN"] = TOKEN
        up(a, "--nodes", "1")
        assert join(b, a, "--nodes", "1").code == 0
        with resumed_and_interrupted(a, "up"):
            pass
        a.podwire("start")
        wait_for("b to reconnect", lambda: not any(each["lost"] for each in b.status()["machines"]))
        wait_for("b's node to reach a's", lambda: reaches(b, "node-1", "node-0"))

        # Members dial every few seconds, so "down" can come before b has reconnected.
        interconnect, log = interconnect_pid(b), a.disk / "podwire/logs/supervisor.log"
        a.podwire("stop")
        b.run(["sh", "-c", f"kill -STOP {interconnect}"])
        a.podwire("start")
        with a.spawn([sys.executable, "-m", "podwire", "down"], stdout=subprocess.PIPE) as down:
            wait_for("a to wait for b", lambda: "waiting for machine b" in log.read_text())
            b.run(["sh", "-c", f"kill -CONT {interconnect}"])
            assert "is down" in down.stdout.read()
        wait_for("b's files to go", lambda: not (b.disk / "podwire").exists())


@pytest.mark.thorough(repeats="test_ctrl_c_keeps_the_parts_of_a_resumed_cluster")
def test_ctrl_c_keeps_the_part_of_a_resumed_member() -> None:
    with Hosts() as hosts:
        a, b = map(hosts.add, "ab")
        a.env["PODWIRE_TOKEN"] = TOKEN
        up(a, "--nodes", "0")
        assert join(b, a, "--nodes", "1").code == 0
        with resumed_and_interrupted(b, "machines", "join", a.ip):
            pass
        b.subcommand("up", "--detach")
        assert nodes_of(b, "b") == ["node-0"]
