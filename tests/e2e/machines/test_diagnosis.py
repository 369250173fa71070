"""``trace``, ``diagnose`` and the map on machines whose clocks are unrelated."""

from __future__ import annotations

import itertools
import json
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import wait_for
from tests.support.machines import Host, Hosts

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def machines() -> Iterator[tuple[Host, Host, Host]]:
    """node-0 and the pod client run on a, node-1 and the pod web on b, and nothing on c."""
    with Hosts() as hosts:
        a, b, c = hosts.add("a"), hosts.add("b"), hosts.add("c", nat=True)
        a.podwire("up", "--detach", "--nodes", "1", "--listen", a.ip)
        for host, nodes in ((b, "1"), (c, "0")):
            host.env["PODWIRE_TOKEN"] = a.podwire("machines", "token").out.strip()
            host.podwire("machines", "join", a.ip, "--nodes", nodes, "--detach")
        for name, node in (("client", "node-0"), ("web", "node-1")):
            overrides = json.dumps({"spec": {"nodeName": node}})
            a.kubectl("run", name, "--image=nginx", f"--overrides={overrides}")
        a.kubectl("wait", "--for=condition=Ready", "pod/client", "pod/web")
        yield a, b, c


@pytest.mark.parametrize(
    ("source", "target", "path"),
    [
        ("client", "pod/web:80", ["node-0", "node-1", "node-0"]),
        ("web", "pod/client:80", ["node-1", "node-0", "node-1"]),
    ],
)
def test_a_reply_follows_its_request(
    machines: tuple[Host, Host, Host], source: str, target: str, path: list[str]
) -> None:
    steps = json.loads(machines[2].podwire("trace", source, target, "-o", "json").out)["steps"]
    nodes = [node for node, _ in itertools.groupby(step["node"] for step in steps)]
    assert nodes[:3] == path
    times = [step["at"] for step in steps]
    assert times == sorted(times)


def test_the_map_groups_nodes_by_machine(machines: tuple[Host, Host, Host]) -> None:
    out = machines[2].kubectl("get", "--raw", "/podwire/map?timeoutSeconds=1").out
    scene = json.dumps(json.loads(out.splitlines()[0])["scene"])
    assert '"machine a"' in scene
    assert '"machine b"' in scene


def test_a_lost_machine_is_the_cause(machines: tuple[Host, Host, Host]) -> None:
    _, b, c = machines
    b.unplug()
    try:
        wait_for("the loss of machine b", lambda: c.status()["machines"][1]["lost"])
        for command in (("trace", "client", "pod/web:80"), ("diagnose",)):
            done = c.podwire(*command, check=False)
            assert done.code == 1
            assert "Machine b has not responded for" in done.out
    finally:
        b.plug()
