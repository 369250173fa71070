"""Clusters on many machines resume after an upgrade, and can be upgraded machine by machine."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from podwire.cluster.multihost.link.protocol import version
from podwire.cluster.state.roster_file import read_roster
from tests.released.checkout import THIS, Checkout, export, unpack
from tests.released.json_fields import json_fields
from tests.released.kube_objects import lacks, objects
from tests.released.machines import install, join, start_web, until_web_responds, versions
from tests.released.test_cluster_homes import CHANGING
from tests.support.harness import wait_for
from tests.support.machines import Hosts

pytestmark = pytest.mark.e2e

STORED = sorted(Path(__file__).parent.glob("machines-*"))
# The oldest release with today's protocol, and the version that it reports.
OLD_COMMIT, OLD_VERSION = "e2a90e0b6b82309edeef29f99a20f1c0691a906b", "0.2.0"


@pytest.mark.parametrize("folder", STORED, ids=lambda path: path.name)
@pytest.mark.parametrize("machine", ["a", "b"])
def test_a_stored_roster_is_read_completely(folder: Path, machine: str, tmp_path: Path) -> None:
    unpack(folder / f"{machine}.tar.xz", tmp_path)
    roster = read_roster(tmp_path / "podwire")
    assert roster is not None
    assert [*roster.by_node] == ["node-0", "node-1"]
    stored = json.loads((tmp_path / "podwire/roster.json").read_text())
    assert json.loads(json.dumps(roster.to_json())) == stored


@pytest.mark.parametrize("folder", STORED, ids=lambda path: path.name)
def test_stored_machines_resume_without_joining_again(folder: Path) -> None:
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b")
        for host in (a, b):
            unpack(folder / f"{host.hostname}.tar.xz", host.disk)
            host.podwire("start")
        until_web_responds(b, "node-0")
        before = json.loads((folder / "objects.json").read_text())
        before = {place: each for place, each in before.items() if not place.startswith(CHANGING)}
        assert [*lacks(objects(lambda *argv: b.kubectl(*argv).out), before)] == []
        assert versions(a) == versions(b) == {"a": version(), "b": version()}
        listed = json.loads((folder / "machines.json").read_text())

        def missing() -> set[str]:
            now = json.loads(a.podwire("machines", "-o", "json").out)
            return {*json_fields(listed)} - {*json_fields(now)}

        wait_for("the list of machines has all fields", lambda: not missing())


def test_a_cluster_of_the_oldest_compatible_release_is_upgraded_in_steps(tmp_path: Path) -> None:
    old, new = Checkout(export(OLD_COMMIT), tmp_path), Checkout(THIS, tmp_path)
    with Hosts() as hosts:
        a, b, c = hosts.add("a"), hosts.add("b"), hosts.add("c")
        for host, checkout in ((a, old), (b, old), (c, new)):
            install(host, checkout)
        a.podwire("up", "--nodes", "0", "--listen", a.ip, "--detach")
        join(b, a)
        start_web(b, "node-0")

        # A new machine joins the old cluster, and links to both old machines.
        join(c, a)
        until_web_responds(b, "node-1")
        assert versions(c) == {"a": OLD_VERSION, "b": OLD_VERSION, "c": version()}
        for fault in (("cut", "node-0", "node-1"), ("hang", "node-0")):
            c.podwire(*fault)
            c.podwire("heal")

        # The first machine is upgraded while the others run.
        a.podwire("stop")
        install(a, new)
        a.podwire("start")
        upgraded = {"a": version(), "b": OLD_VERSION, "c": version()}
        wait_for("both machines have reconnected", lambda: versions(a) == versions(c) == upgraded)
        until_web_responds(b, "node-1")

        # An old machine joins the new cluster, with an empty disk.
        b.kill()
        b.boot(keep_disk=False)
        join(b, a)
        until_web_responds(c, "node-1")
        b.podwire("cut", "node-0", "node-1")
        trace = c.podwire("trace", "--timeout", "0.5", "node-1", "node-0", check=False)
        assert trace.code == 1, trace.out + trace.err
        c.podwire("heal")
        b.podwire("trace", "node-0", "node-1")
