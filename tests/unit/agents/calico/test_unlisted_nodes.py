"""Calico's explanations of lost packets, with nodes that the cluster file does not list."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING

from podwire.agents.calico.node.reasons import Counterfactuals
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from pathlib import Path


def test_a_pod_of_an_unknown_node_is_not_taken_for_an_outside_client(tmp_path: Path) -> None:
    plan = make_plan(load_spec("network: calico"), tmp_path, 77)
    config = SimpleNamespace(name="node-0", kubernetes_name="node-0", topology=plan.topology)
    explainer = Counterfactuals(config, plan.spec.network, {}, None, is_strict=False)
    source, target = "192.168.9.1", "192.168.0.1"
    explainer._pods = {parse_ip(source): "extra", parse_ip(target): "node-0"}
    question = SimpleNamespace(
        source=source, address=target, path=("extra", "node-0"), port=80, protocol="tcp"
    )
    assert explainer.of_traffic(question) is None
