"""Every consumer of the table of fault kinds supports each kind."""

from __future__ import annotations

import inspect
import itertools
import json
import random

import pytest

from podwire import Address, Cluster, Interface, Machine, Segment, SyncCluster, Topology
from podwire.apps.learn.text import in_cluster
from podwire.cli.main import main
from podwire.cli.suggestions import closest
from podwire.cluster.faults.actions import ACTIONS
from podwire.cluster.faults.injector import Injector
from podwire.cluster.faults.stores import MemoryStore
from podwire.emulator.base.fault_kinds import KINDS, SUBCOMMANDS, FaultKind, names_of
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.net.fault_settings import parse_setting
from podwire.map.core.actions import machine_actions
from podwire.map.ui.commands import action_arguments
from podwire.testing.schedule import read_timetable
from podwire.testing.search.core.generator import Targets, draw_steps, read_kinds

TARGETS = Targets(
    pods=("a", "b", "c"),
    nodes=("node-0", "node-1"),
    peers=("node-0", "node-1", "node-2"),
    groups=("a",),
    programs=("a", "b"),
    machines=("node-0",),
    has_dns=True,
)
each_kind = pytest.mark.parametrize("kind", KINDS.values(), ids=str)
each_subcommand = pytest.mark.parametrize("kind", SUBCOMMANDS.values(), ids=str)


def help_of(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    with pytest.raises(SystemExit):
        main([*words, "--help"])
    return " ".join(capsys.readouterr().out.split())


@each_subcommand
def test_the_subcommand_has_every_option(
    kind: FaultKind, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "200")
    assert f"{kind} {kind.summary}" in help_of(capsys)
    words = help_of(capsys, kind.name).split()
    # An incident's nodes are positional.
    assert {f"--{each.replace('_', '-')}" for each in kind.options} - {"--nodes"} <= {*words}
    assert closest(f"{kind}x", [kind.name]) is None, "a typo must not suggest a fault"
    assert in_cluster(f"podwire {kind} a", "x") == f"podwire {kind} --name x a"


@each_kind
def test_the_method_has_every_option_and_its_default(kind: FaultKind) -> None:
    assert hasattr(SyncCluster, kind.name)
    assert f"``{kind}``" in inspect.getdoc(Cluster.schedule)
    parameters = inspect.signature(getattr(Cluster, kind.name)).parameters
    # A schedule turns a cut with a loss into an impairment.
    options = {*kind.options} - ({"loss"} if kind.name == "cut" else set())
    options.add("may_miss")  # of the test's block, and not of the fault
    assert {*[*parameters][3 if kind.has_sides else 2 :]} == options
    for name, value in kind.defaults:
        if name in options:
            assert parse_setting(name, parameters[name].default) == parse_setting(name, value)


@each_subcommand
async def test_a_scheduled_entry_is_planned(kind: FaultKind) -> None:
    name = "dns-race" if kind.shape == "incident" else "node-0"
    needed = {"loss": 1} if kind.name == "impair" else {}
    (entry,) = read_timetable([{kind.name: name, **needed}])
    servers = {server: {"name": server} for server in ("controlplane", "etcd")}
    nodes = [{"name": "node-0", "ip": "172.17.4.201"}]
    status = {"nodes": nodes, "clients": [], "routers": [], "topology": {}, **servers}
    injector = Injector(status, MemoryStore(InProcess()), None, None)
    faults = await injector.plan(entry.kind, *entry.places, **entry.options)
    assert str(faults[0]).startswith("node-0 ")


def test_every_action_is_implemented() -> None:
    assert [*ACTIONS] == names_of("action")
    assert all(KINDS[name].unit for name in ACTIONS)


@pytest.mark.parametrize("kind", [kind for kind in KINDS.values() if kind.draws], ids=str)
def test_the_search_draws_valid_entries(kind: FaultKind) -> None:
    assert kind.simpler in ("", *KINDS)
    targets = TARGETS._replace(groups=())  # a workload would have another name
    targets = targets._replace(disruptions=((kind.name, "a"),))
    for draw in kind.draws:
        assert f"``{draw.name}``" in inspect.getdoc(Cluster.chaos)
        steps = draw_steps(random.Random(0).random, targets, read_kinds([draw.name]), None)
        entries = read_timetable([step.entry() for step in itertools.islice(steps, 20)])
        assert {entry.kind for entry in entries} == {kind}


def test_the_map_offers_and_accepts_the_kinds_with_a_label() -> None:
    interface = Interface("eth0", bytes(6), 1500, (Address(1, 24),), "nodes")
    topology = Topology((Machine("node-0", "node", (interface,)),), (Segment("nodes", ()),))
    requests = [each["request"] for each in machine_actions("node-0", topology)]
    commands = {action_arguments(json.dumps(each).encode(), "x")[0] for each in requests}
    assert commands == {name for name, kind in KINDS.items() if kind.label}
