"""Assumed and added nodes stop no pod, and appear in no explanation."""

from __future__ import annotations

from typing import Any

from podwire.apps.reach.blueprint.nodes import PREFERRED, REQUIRED
from podwire.apps.reach.blueprint.placement import relax, without_added_node
from podwire.apps.reach.blueprint.plan import plan
from podwire.apps.reach.inputs.reader import read
from tests.support.reach.manifests import deployment, node


def test_requirements_about_other_pods_become_preferences() -> None:
    term, earlier = {"topologyKey": "zone"}, {"weight": 1}
    spec: Any = {
        "affinity": {
            "podAffinity": {REQUIRED: [term]},
            "podAntiAffinity": {REQUIRED: [term], PREFERRED: [earlier]},
            "nodeAffinity": {REQUIRED: {}},
        },
        "topologySpreadConstraints": [
            {"topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"},
            {"topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "minDomains": 5},
        ],
    }
    relax(spec)
    preference = {"weight": 100, "podAffinityTerm": term}
    assert spec == {
        "affinity": {
            "podAffinity": {PREFERRED: [preference]},
            "podAntiAffinity": {PREFERRED: [earlier, preference]},
            "nodeAffinity": {REQUIRED: {}},
        },
        "topologySpreadConstraints": [
            {"topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}
        ],
    }


def test_only_assumed_nodes_relax_a_pod_and_grow_for_host_ports() -> None:
    term = {"labelSelector": {}, "topologyKey": "zone"}
    port = {"containerPort": 80, "hostPort": 80}
    workloads = [
        deployment("a", port, replicas=3, affinity={"podAffinity": {REQUIRED: [term]}}),
        deployment("b", 80, replicas=2, hostNetwork=True),
        deployment("c", 80, replicas=3),
    ]
    assumed, given = plan(read(workloads)), plan(read([*workloads, node("one", "10.9.0.1")]))
    assert f"'podAffinity': {{'{PREFERRED}'" in str(assumed.objects)
    assert f"'podAffinity': {{'{REQUIRED}'" in str(given.objects)
    assert len(assumed.cluster["nodes"]) == 5 + 1  # and that of the API server


def test_the_scheduler_does_not_count_the_added_node() -> None:
    added = "1 node(s) had untolerated taint {podwire.dev/added: }"
    own = "2 node(s) had untolerated taint {example.com/gpu: }"
    expected = f"It waits: 0/2 nodes are available: {own}. Next."
    text = f"It waits: 0/3 nodes are available: {added}, {own}. Next."
    assert without_added_node(text) == expected
    assert without_added_node(expected) == expected


def test_the_added_node_is_no_domain_of_a_spread_constraint() -> None:
    constraint = {"topologyKey": "kubernetes.io/hostname", "nodeAffinityPolicy": "Ignore"}
    constraint |= {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}
    web = deployment("web", 80, topologySpreadConstraints=[constraint])
    objects = str(plan(read([web])).objects)
    assert "'NotIn', 'values': ['podwire-control-plane']" in objects
    assert "nodeAffinityPolicy" not in objects
