"""Sessions with nodes that do not run."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.routing.machines import failed_machines
from podwire.diagnosis.core.routing.sessions import failed_sessions
from podwire.emulator.net.topology import Machine, Topology


def test_a_configured_peer_is_a_problem_only_if_it_has_been_a_node() -> None:
    session = {"daemon": "gossip", "protocol": "gossip", "peer": "node-2", "address": ""}
    state: Any = {"sessions": [{**session, "up": False, "state": "failed", "error": ""}]}
    topology = Topology(machines=(Machine("node-0", "node", ()),))
    planned = Evidence(topology=topology, nodes={"node-0": state})
    assert [*failed_sessions(planned, ())] == []
    stopped = replace(planned, objects={"Node": [{"metadata": {"name": "node-2"}}]})
    (obstacle,) = failed_sessions(stopped, ())
    assert obstacle.finding.cause.startswith("node-2 is not running")
    assert "podwire node --name node-2" in obstacle.finding.remedy


def test_a_lost_real_machine_is_one_finding() -> None:
    lost = "machine c has not responded for 12 s"
    evidence = Evidence(
        silent={"node-4": lost, "node-5": lost},
        hosts={"controlplane": "a", "node-0": "a", "node-4": "c", "node-5": "c"},
        lost={"c": lost},
    )
    (obstacle,) = failed_machines(evidence)
    assert obstacle.finding.cause == (
        "Machine c has not responded for 12 s, so nothing reaches the pods of node-4 and node-5."
    )
    assert obstacle.separates("node-0", "node-5")
