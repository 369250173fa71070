"""A separately started node adopts the settings that it is not given."""

from __future__ import annotations

import argparse
import asyncio
import logging
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING
from unittest.mock import AsyncMock

import pytest

from podwire.cli.components import adoption, node
from podwire.cli.components.adoption import Adoption
from podwire.cli.components.cluster_options import given_settings, plan_with
from podwire.cluster.spec.shared_settings import DEFAULT_SETTINGS
from podwire.cluster.state.settings_file import write_settings
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.control import ControlServer

if TYPE_CHECKING:
    from collections.abc import Iterator

LOG = logging.getLogger("node")
FILES = {
    "flannel": "network: {type: flannel}\nnodes: 5",
    "gossip": "network: gossip",
    "plain": "nodes: 7",
    "host-gw": "network: {type: flannel, backend: host-gw}",
    "secret": "network: {type: weave, password: hunter2}\nnodes: 4",
}


@pytest.fixture(autouse=True)
def _home(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Work in a home whose path is short enough for sockets."""
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        monkeypatch.setenv("PODWIRE_HOME", home)
        monkeypatch.chdir(home)
        Path("podwire/run").mkdir(mode=0o700, parents=True)
        Path("podwire/kubeconfig").touch()
        for name, text in FILES.items():
            Path(name).write_text(text)
        yield


def parse(options: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    node.add_arguments(parser)
    return parser.parse_args(options.split())


def control_plane_ran(options: str) -> None:
    settings = given_settings(parse(options))[1].adopting(DEFAULT_SETTINGS)
    write_settings(plan_with("podwire", settings, is_open=False), settings)


@pytest.mark.parametrize(("options", "nodes"), [("", 5), ("flannel", 5), ("plain", 7)])
async def test_the_settings_of_a_stopped_control_plane_are_adopted(options, nodes) -> None:
    control_plane_ran("flannel --network calico --ip-family dual --etcd-endpoints http://e:1")
    adopted = Adoption(parse(options))
    await adopted.settle(0, LOG)
    spec = adopted.plan.spec
    assert (spec.network.name, spec.ip_family, len(spec.nodes)) == ("calico", "dual", nodes)
    assert spec.etcd_endpoints == ("http://e:1",)


@pytest.mark.parametrize(
    ("edited", "nodes"),
    [
        ("network: {type: gossip}\nnodes: 3", 5),
        ("network: {type: flannel, podCIDR: 10.9.0.0/16}\nnodes: 3", 5),
        (FILES["flannel"] + "  # a comment", 5),
        ("network: {type: flannel}\nnodes: many", 5),
        ("network: {", 5),
        (None, 5),
        ("network: {type: flannel}\nnodes: 3", 3),
    ],
)
def test_a_new_node_takes_only_the_nodes_from_an_unapplied_edit(edited, nodes) -> None:
    control_plane_ran("flannel --network calico")
    Path("flannel").unlink()
    if edited is not None:
        Path("flannel").write_text(edited)
    adopted = Adoption(parse("flannel"))
    asyncio.run(adopted.settle(0, LOG))
    assert (adopted.plan.spec.network.name, len(adopted.plan.nodes)) == ("calico", nodes)


def test_a_node_applies_an_edit_with_which_it_can_join() -> None:
    Path("lab").write_text("network: {type: calico}")
    control_plane_ran("lab")
    edited = "network: {type: calico, holdTime: 9s}"
    Path("lab").write_text(edited)
    assert Adoption(parse("lab")).settings.text == edited


def test_an_unusable_file_of_only_the_node_is_rejected() -> None:
    control_plane_ran("flannel")
    with pytest.raises(UsageError, match="missing: No such file"):
        Adoption(parse("missing"))


@pytest.mark.parametrize(
    ("service", "name"), [("", "--network"), ("controlplane", "PODWIRE_NETWORK")]
)
def test_an_unknown_network_is_blamed_on_its_option(monkeypatch, service, name) -> None:
    monkeypatch.setenv("PODWIRE_COMPOSE_SERVICE", service)
    with pytest.raises(UsageError, match=f"^{name}: 'callico' is not a known network"):
        control_plane_ran("plain --network callico")


def test_the_topology_is_adopted_without_its_file() -> None:
    Path("graph").write_text("topology: {file: lab}")
    Path("lab").write_text("nodes 3\nlink 0 2")
    control_plane_ran("graph")
    Path("lab").unlink()
    assert Adoption(parse("")).plan.topology.graph.links == {(0, 2)}


@pytest.mark.parametrize(("in_file", "used"), [("a", "option"), ("b", "b")])
def test_a_node_uses_the_endpoints_of_its_file_if_they_differ(in_file: str, used: str) -> None:
    Path("plane.yaml").write_text("etcd: {endpoints: ['http://a:1']}")
    Path("node.yaml").write_text(f"nodes: 4\netcd: {{endpoints: ['http://{in_file}:1']}}")
    control_plane_ran("plane.yaml --etcd-endpoints=http://option:1")
    assert Adoption(parse("node.yaml")).plan.etcd_endpoints == (f"http://{used}:1",)


def test_a_node_can_reach_the_servers_at_other_addresses() -> None:
    control_plane_ran("--server a:1 --etcd-endpoints http://a:2 --user root:hunter2")
    plan = Adoption(parse("--server b:1 --etcd-endpoints http://b:2")).plan
    assert (plan.server, plan.etcd_endpoints) == ("https://b:1", ("http://b:2",))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--network calico", "is calico, the control plane's is flannel: omit --network"),
        ("--ip-family dual", "is dual, the control plane's is ipv4: omit --ip-family"),
        ("gossip", "is gossip, the control plane's is flannel: start both with the same cluster"),
    ],
)
async def test_a_contradiction_is_rejected_with_fitting_advice(options, message) -> None:
    control_plane_ran("host-gw")
    with pytest.raises(UsageError, match=message):
        await Adoption(parse(options)).settle(0, LOG)


async def test_nodes_follow_a_control_plane_that_returns_with_another_network(monkeypatch) -> None:
    monkeypatch.setattr(adoption, "STATUS_INTERVAL_S", 0)
    control_plane_ran("")
    adopted, explicit = Adoption(parse("")), Adoption(parse("--network gossip"))
    await adopted.settle(0, LOG)
    asyncio.get_running_loop().call_later(adoption.POLL_S, control_plane_ran, "gossip")
    await explicit.settle(60, LOG)
    assert "other settings: gossip" in await adopted.until_outdated(LOG)


async def test_running_nodes_follow_or_report_a_later_change(monkeypatch, caplog) -> None:
    async def status(call: object) -> dict[str, str]:
        return {"network": "flannel"}

    monkeypatch.setattr(adoption, "STATUS_INTERVAL_S", 0)
    control_plane_ran("")
    adopted, explicit = Adoption(parse("")), Adoption(parse("--network flannel"))
    control = ControlServer({"status": status}, LOG)
    await control.listen(str(adopted.plan.socket("controlplane")))
    await adopted.settle(0, LOG)
    await explicit.settle(0, LOG)
    await control.close()

    control_plane_ran("--network calico")
    watch = asyncio.create_task(explicit.until_outdated(LOG))
    async with asyncio.timeout(30):
        assert "another network: calico" in await adopted.until_outdated(LOG)
        while "is flannel, the control plane's is calico" not in caplog.text:
            assert not watch.done()
            await asyncio.sleep(0)
    assert watch.cancel()


@pytest.mark.parametrize("secret", ["", ", encryption: true"], ids=["stored", "path-only"])
@pytest.mark.parametrize("options", ["", "edited"], ids=["adopted", "own-file"])
async def test_a_running_node_warns_of_network_settings_that_it_lacks(
    monkeypatch, caplog, options, secret
) -> None:
    def restart_control_plane(text: str) -> None:
        Path("edited").write_text(text)
        control_plane_ran("edited")

    async def warnings_after(text: str) -> list[str]:
        restart_control_plane(text)
        for _ in range(5):
            await asyncio.sleep(0)  # the node polls once in each iteration of the loop
        return [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]

    monkeypatch.setattr(adoption, "STATUS_INTERVAL_S", 0)
    monkeypatch.setattr(Adoption, "_is_plane_running", AsyncMock(return_value=True))
    restart_control_plane(f"network: {{type: gossip{secret}}}")
    adopted = Adoption(parse(options))
    await adopted.settle(0, LOG)
    watch = asyncio.create_task(adopted.until_outdated(LOG))

    assert await warnings_after(f"network: {{type: gossip{secret}}}\nnodes: 4") == []
    [warning] = await warnings_after(f"network: {{type: gossip{secret}, networkPolicies: false}}")
    assert "cluster file in network.networkPolicies, and keeps" in warning
    assert watch.cancel()
    assert not Adoption(parse(options)).plan.spec.network.network_policies


async def test_a_running_node_follows_the_api_server_to_another_address(monkeypatch) -> None:
    monkeypatch.setattr(adoption, "STATUS_INTERVAL_S", 0)
    monkeypatch.setattr(Adoption, "_is_plane_running", AsyncMock(return_value=True))
    control_plane_ran("--server a:1")
    adopted = Adoption(parse(""))
    await adopted.settle(0, LOG)
    control_plane_ran("")
    async with asyncio.timeout(30):
        assert "another --server" in await adopted.until_outdated(LOG)


def test_no_password_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    control_plane_ran("secret --user root:hunter2 --etcd-endpoints http://root:hunter2@e:1")
    assert "hunter2" not in Path("podwire/addresses/controlplane.json").read_text()
    assert len(Adoption(parse("")).plan.nodes) == 4
    Path("secret").unlink()
    with pytest.raises(UsageError, match="pass it to this node too"):
        Adoption(parse(""))

    Path("inline").write_text("etcd: {endpoints: ['http://e:1'], user: 'root:hunter2'}")
    control_plane_ran("inline")
    assert "hunter2" not in Path("podwire/addresses/controlplane.json").read_text()
    with pytest.raises(UsageError, match="set PODWIRE_ETCD_PASSWORD"):
        Adoption(parse(""))
    monkeypatch.setenv("PODWIRE_ETCD_PASSWORD", "hunter2")
    access = Adoption(parse("")).plan.spec.etcd_access
    assert (access.user, access.password) == ("root", "hunter2")


def test_relative_paths_are_those_of_the_control_plane(monkeypatch: pytest.MonkeyPatch) -> None:
    text = "etcd: {endpoints: ['https://e:1'], cacert: ca.crt, user: root, password: hunter2}"
    Path("tls").write_text(text)
    control_plane_ran("tls")
    expected = str(Path("ca.crt").absolute())
    monkeypatch.chdir("podwire")
    access = Adoption(parse("")).plan.spec.etcd_access
    assert (access.cacert, access.password) == (expected, "hunter2")
    Path("own").write_text(text.replace("root", "node"))
    assert Adoption(parse("own")).plan.spec.etcd_access.user == "node"
