"""Clusters on many machines resume after an upgrade, and reject machines of another version."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from podwire.cluster.state.roster_file import read_roster
from podwire.emulator.base.version import VERSION
from tests.released.checkout import THIS, Checkout, export, unpack
from tests.released.json_fields import json_fields
from tests.released.kube_objects import lacks, objects
from tests.released.machines import install, join, start_web, until_web_responds, versions
from tests.released.test_cluster_homes import CHANGING
from tests.support.harness import Done, wait_for
from tests.support.machines import Hosts

pytestmark = pytest.mark.e2e

STORED = sorted(Path(__file__).parent.glob("machines-*"))
# The first and the last release whose machines had a protocol number in place of the version.
RELEASES = {"0.2.0": "e2a90e0b", "0.7.0": "7a8b8012"}


@pytest.mark.parametrize("folder", STORED, ids=lambda path: path.name)
@pytest.mark.parametrize("machine", ["a", "b"])
def test_a_stored_roster_is_read_completely(folder: Path, machine: str, tmp_path: Path) -> None:
    unpack(folder / f"{machine}.tar.xz", tmp_path)
    roster = read_roster(tmp_path / "podwire")
    assert roster is not None
    assert [*roster.by_node] == ["node-0", "node-1"]
    stored = json.loads((tmp_path / "podwire/roster.json").read_text())
    for node in (node for member in stored["members"] for node in member["nodes"]):
        node |= {"ip6": node.get("ip6", ""), "gateway6": node.get("gateway6", "")}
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
        assert versions(a) == versions(b) == {"a": VERSION, "b": VERSION}
        listed = json.loads((folder / "machines.json").read_text())

        def missing() -> set[str]:
            now = json.loads(a.podwire("machines", "-o", "json").out)
            return {*json_fields(listed)} - {*json_fields(now)}

        wait_for("the list of machines has all fields", lambda: not missing())


@pytest.mark.thorough("0.2.0")
@pytest.mark.parametrize("release", RELEASES)
def test_machines_of_two_versions_reject_each_other_until_all_are_restarted(
    release: str, tmp_path: Path
) -> None:
    old, new = Checkout(export(RELEASES[release]), tmp_path), Checkout(THIS, tmp_path)

    def assert_rejected(done: Done) -> None:
        assert done.code == 2, done.err
        assert release in done.err
        assert VERSION in done.err

    with Hosts() as hosts:
        a, b, c = hosts.add("a"), hosts.add("b"), hosts.add("c")
        joining = ("machines", "join", a.ip, "--detach")
        for host, checkout in ((a, old), (b, old), (c, new)):
            install(host, checkout)
        a.podwire("up", "--nodes", "0", "--listen", a.ip, "--detach")
        join(b, a)
        start_web(b, "node-0")
        assert_rejected(c.podwire(*joining, check=False))

        for host in (a, b):
            install(host, new)
            status = host.podwire("status")
            assert "node-0" in status.out
            assert "stop all of its machines" in status.err
        b.podwire("stop")
        assert_rejected(b.podwire("start", check=False))
        a.podwire("stop")
        for host in (a, b):
            host.podwire("start")
        until_web_responds(b, "node-0")
        wait_for("both are listed", lambda: versions(a) == {"a": VERSION, "b": VERSION})

        install(c, old)
        assert_rejected(c.podwire(*joining, check=False))
