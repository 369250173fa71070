"""A separately started control plane keeps the settings that the user omits."""

from __future__ import annotations

import argparse
import asyncio
import logging
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING
from unittest.mock import AsyncMock, Mock

import pytest

from podwire.cli.components import controlplane, refusals, resumption
from podwire.cluster.components.cluster_record import check_record
from podwire.cluster.spec.restart_decision import ClusterRecord
from podwire.cluster.state.settings_file import copy_record, read_settings
from podwire.cluster.state.start_records import Container
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.cluster.spec.cluster_file import ClusterSpec

FILES = {
    "etcd": "etcd: {endpoints: ['http://etcd.invalid:1']}",
    "five": "nodes: 5",
    "gossip": "network: gossip",
    "host-gw": "network: {backend: host-gw}",
    "ring": "topology: ring\nnodes: 5",
    "secret": "network: {password: hunter2}\nnodes: 4",
}


class Plane:
    """Runs the subcommand up to the start of the servers; ``record`` is the one in etcd."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        def run_in_terminal(component, *_) -> None:
            asyncio.run(component(Mock(log=logging.getLogger("plane")), None))

        self.record: ClusterRecord | None = None
        self._serve = AsyncMock()
        monkeypatch.setattr(controlplane, "run_in_terminal", run_in_terminal)
        monkeypatch.setattr(controlplane, "_serve", self._serve)
        monkeypatch.setattr(resumption, "_with_etcd", AsyncMock(side_effect=lambda *_: self.record))

    def start(self, options: str) -> ClusterSpec:
        parser = argparse.ArgumentParser()
        controlplane.add_arguments(parser)
        parser.set_defaults(command_line=["controlplane"], server="127.0.0.1")
        controlplane.run(parser.parse_args(options.split()))
        plan, _, _ = self._serve.call_args.args
        self.record = ClusterRecord("id", "", check_record(self.record, plan.spec).settings)
        copy_record(plan.directory, self.record)
        assert read_settings(plan.directory).network == plan.spec.network.name
        return plan.spec


@pytest.fixture
def plane(monkeypatch: pytest.MonkeyPatch) -> Iterator[Plane]:
    """Work in a home whose path is short enough for sockets."""
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        monkeypatch.setenv("PODWIRE_HOME", home)
        monkeypatch.chdir(home)
        for name, text in FILES.items():
            Path(name).write_text(text)
        yield Plane(monkeypatch)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("five --network=calico --ip-family=dual", ""),
        ("five --network=calico", "five --network="),
        ("five --network=gossip --topology=line", "five"),
        ("gossip --network=calico", ""),
        ("ring --network=gossip", ""),
        ("secret --network=weave", ""),
        ("secret --network=weave", "secret"),
    ],
)
def test_omitted_settings_are_kept(plane: Plane, first: str, second: str) -> None:
    assert plane.start(first) == plane.start(second)


@pytest.mark.parametrize("options", ["--network=gossip", "gossip", "gossip --network="])
def test_an_option_or_a_file_changes_the_network(plane: Plane, options: str) -> None:
    plane.start("--network=calico")
    assert plane.start(options).network.name == "gossip"


def test_the_endpoints_of_etcd_are_the_options_or_else_the_cluster_files(plane: Plane) -> None:
    assert plane.start("etcd").etcd_endpoints == ("http://etcd.invalid:1",)
    assert plane.start("").etcd_endpoints == ("http://etcd.invalid:1",)
    other = "http://other.invalid:2"
    assert plane.start(f"etcd --etcd-endpoints={other}").etcd_endpoints == (other,)


def test_an_invalid_endpoint_is_blamed_on_the_cluster_file(plane: Plane) -> None:
    Path("etcd").write_text("etcd: {endpoints: [5]}")
    with pytest.raises(UsageError, match=r"etcd\.endpoints: '5' is not an endpoint"):
        plane.start("etcd")


def test_only_a_change_of_the_network_is_logged(plane: Plane, caplog) -> None:
    caplog.set_level(logging.INFO, "plane")
    for options in ("--network=calico", "", "--network=weave"):
        plane.start(options)
    changes = [text for text in caplog.messages if "changing" in text]
    assert changes == ["changing the pod network from calico to weave"]


def test_contradictory_options_are_not_blamed_on_the_stored_file(plane: Plane) -> None:
    plane.start("five")
    with pytest.raises(UsageError, match=r"(?i)ipv[46]") as caught:
        plane.start("--network=weave --ip-family=ipv6")
    assert "five" not in str(caught.value)


def test_the_help_names_the_stored_network_as_a_default() -> None:
    parser = argparse.ArgumentParser()
    controlplane.add_arguments(parser)
    assert "the stored cluster's, or flannel" in " ".join(parser.format_help().split())


def test_a_file_without_its_topology_has_none(plane: Plane) -> None:
    plane.start("ring --network=gossip")
    assert plane.start("five").graph is None


def test_an_omitted_file_does_not_prevent_another_network(plane: Plane, caplog) -> None:
    plane.start("host-gw")
    assert plane.start("--network=weave").network.name == "weave"
    assert "no longer apply" in caplog.text


def test_another_network_cannot_drop_the_range_of_services(plane: Plane) -> None:
    Path("ranges").write_text("network: {backend: host-gw}\nserviceCIDR: 10.96.0.0/16")
    first = plane.start("ranges")
    with pytest.raises(UsageError, match="Without it, serviceCIDR cannot change"):
        plane.start("--network=weave")
    assert plane.start("") == first


def test_an_ip_family_can_only_be_added(plane: Plane) -> None:
    plane.start("--network=calico")
    assert plane.start("--ip-family=dual").families == (4, 6)
    for family in ("ipv6", "ipv4"):
        with pytest.raises(UsageError, match="ipFamily cannot change"):
            plane.start(f"--ip-family={family}")


@pytest.mark.parametrize(
    ("stored", "network"), [(None, "flannel"), ("weave", "weave"), ("/tmp/code.py", "flannel")]
)
def test_another_etcd_gets_nothing_of_the_last_run(
    plane: Plane, stored: str | None, network: str
) -> None:
    plane.start("five --network=calico")
    settings = {"network.type": stored, "ipFamily": "ipv4"}
    plane.record = ClusterRecord("other", "", settings) if stored else None
    spec = plane.start("")
    assert (spec.network.name, len(spec.nodes)) == (network, 3)


@pytest.mark.parametrize(
    ("container", "command"),
    [
        (None, "podwire down --name podwire"),
        (Container("docker", "", project="lab", service="controlplane"), "compose -p lab down"),
    ],
)
def test_an_impossible_ip_family_changes_nothing(plane, monkeypatch, container, command) -> None:
    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in Path("podwire").rglob("*") if path.is_file()}

    monkeypatch.setattr(refusals, "own_container", lambda _: container)
    plane.start("")
    before = files()
    with pytest.raises(UsageError, match=f"from IPv4 to IPv6.*{command}"):
        plane.start("--ip-family=ipv6")
    assert files() == before

    plane.record = None
    assert plane.start("--ip-family=ipv6").ip_family == "ipv6"


def test_unused_measurements_cause_a_warning_but_are_no_shared_setting(
    plane: Plane, capsys: pytest.CaptureFixture[str]
) -> None:
    Path("plain.csv").write_text("source,target\na,b\nb,c\n")
    Path("measured.csv").write_text("source,target,metric\na,b,5\nb,c,7\n")
    stored = []
    for name in ("plain.csv", "measured.csv"):
        plane.start(f"--topology-file={name}")
        stored.append(read_settings(plane._serve.call_args.args[0].directory).topology)
    assert capsys.readouterr().err.count("warning: topology: the links' 'metric' has no") == 1
    # Components compare this text with those that earlier releases stored.
    assert stored[0] == stored[1]


@pytest.mark.parametrize("edit", ["nodes: 4\nbogus: 1", "nodes: [", "name: Not Valid", "racks: 2"])
def test_only_compose_resumes_despite_an_invalid_edit(
    plane: Plane, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, edit: str
) -> None:
    before = plane.start("five --network=calico")
    Path("five").write_text(edit)
    with pytest.raises(UsageError) as in_terminal:
        plane.start("five")

    monkeypatch.setenv("PODWIRE_COMPOSE_SERVICE", "controlplane")
    assert plane.start("five --network=") == before
    assert f"{in_terminal.value}; using the content of the last run" in caplog.text
    assert plane.start("five --network=gossip").network.name == "gossip"

    Path("other").write_text(edit)
    with pytest.raises(UsageError, match="other"):
        plane.start("other")
    plane.record = None  # an empty etcd makes it a first start
    with pytest.raises(UsageError, match="five"):
        plane.start("five")


@pytest.mark.parametrize("has_record", [True, False])
def test_a_refused_edit_leaves_compose_with_the_earlier_file(
    plane: Plane,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    has_record: bool,
) -> None:
    before = plane.start("five")
    if not has_record:
        plane.record = ClusterRecord("", "", {"network.type": "flannel", "ipFamily": "ipv4"})
        Path("podwire/addresses/record.json").unlink()
    Path("five").write_text("network: {podCIDR: 10.77.0.0/16}")
    refusal = "network.podCIDR cannot change from 10.2.0.0/16 to 10.77.0.0/16"
    with pytest.raises(UsageError, match=refusal):
        plane.start("five")
    monkeypatch.setenv("PODWIRE_COMPOSE_SERVICE", "controlplane")
    assert plane.start("five") == before
    assert refusal in caplog.text


def test_a_network_that_returns_needs_its_earlier_range(plane: Plane) -> None:
    Path("range").write_text("network: {podCIDR: 10.77.0.0/16}")
    plane.start("--network=calico")
    plane.start("range --network=flannel")
    with pytest.raises(UsageError, match=r"podCIDR cannot change from 192\.168"):
        plane.start("range --network=calico")


def test_compose_keeps_the_name_of_its_cluster(
    plane: Plane, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("PODWIRE_COMPOSE_SERVICE", "controlplane")
    before = plane.start("five")
    Path("five").write_text("name: lab")
    assert plane.start("five") == before
    assert "cannot be renamed" in caplog.text
