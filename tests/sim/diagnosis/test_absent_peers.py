"""Sessions with nodes that do not run."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from podwire.emulator.cluster.diagnosis.core.evidence import Evidence
from podwire.emulator.cluster.diagnosis.core.routing.sessions import failed_sessions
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
