"""The election of the node that answers ARP for a LoadBalancer address."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from podwire.agents.controllers.announcer.core import (
    Candidate,
    Cluster,
    candidate_of,
    live_candidates,
    plan_announcement,
)
from podwire.agents.controllers.shared.core.actions import Emit, Patch, Plan
from podwire.emulator.kube.client.announcements import announcing_node
from podwire.emulator.kube.metallb.advertising import EXCLUDED
from podwire.emulator.kube.metallb.installation import find_installation
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.kube.metallb.objects import read_config
from podwire.emulator.kube.metallb.roster import owners
from podwire.emulator.net.addr import Prefix
from tests.support.builders import load_balancer

POOL = Prefix.parse("172.17.7.128/25")
ADDRESS = "172.17.7.129"
NODES = frozenset(("a", "b", "c"))
FIRST, SECOND, THIRD = sorted(
    NODES, key=lambda name: hashlib.sha256(f"{name}#{ADDRESS}".encode()).hexdigest()
)
FOREIGN = {"type": "Foreign", "status": "True"}


def reconcile(obj: dict[str, Any], nodes: frozenset[str] = NODES, **pods: dict[str, bool]) -> Plan:
    """Plan for endpoints with these conditions on these nodes, and apply the patch to ``obj``."""
    endpoints = [{"nodeName": node, "conditions": each} for node, each in pods.items()]
    cluster = Cluster(read_config((), Defaults(POOL)), dict.fromkeys(nodes, Candidate({})))
    plan = plan_announcement(obj, [{"endpoints": endpoints}], cluster, 0)
    for action in plan.actions:
        if isinstance(action, Patch):
            obj["status"] |= action.body["status"]
            obj["metadata"] |= action.body["metadata"]
    return plan


def test_the_smallest_hash_wins_and_the_next_takes_over() -> None:
    obj, pods = load_balancer(ADDRESS), {THIRD: {"ready": True}}
    (event,) = [each for each in reconcile(obj, **pods).actions if isinstance(each, Emit)]
    assert event.message == f'announcing from node "{FIRST}" with protocol "layer2"'
    assert announcing_node(obj) == FIRST
    assert reconcile(obj, **pods) == Plan()
    reconcile(obj, NODES - {FIRST}, **pods)
    assert announcing_node(obj) == SECOND


@pytest.mark.parametrize(
    ("conditions", "owner"),
    [({}, SECOND), ({"ready": False}, THIRD), ({"ready": False, "serving": True}, SECOND)],
)
def test_a_local_service_needs_an_endpoint_on_the_node(
    conditions: dict[str, bool], owner: str
) -> None:
    obj = load_balancer(ADDRESS, externalTrafficPolicy="Local")
    reconcile(obj, **{SECOND: conditions, THIRD: {"ready": True}})
    assert announcing_node(obj) == owner


def test_the_condition_explains_why_no_node_announces() -> None:
    obj = load_balancer(ADDRESS)
    reconcile(obj, a={"ready": True})
    reconcile(obj, a={"ready": False})
    assert (announcing_node(obj), obj["status"]["conditions"][0]["reason"]) == ("", "NoEndpoints")
    reconcile(obj, frozenset(), a={"ready": True})
    assert (announcing_node(obj), obj["status"]["conditions"][0]["reason"]) == ("", "NoNodes")


def test_with_bgp_the_condition_names_all_speakers_and_no_node_answers_arp() -> None:
    config = read_config((), Defaults(POOL, "bgp"))
    slices = [{"endpoints": [{"nodeName": "a"}, {"nodeName": "c"}]}]
    obj = load_balancer(ADDRESS, externalTrafficPolicy="Local")
    silent = "no node announces a route: no selected node has an established BGP session"
    for has_routers, peers, status, message in (
        (True, (), "False", f"{silent}; see podwire diagnose"),
        (True, ("tor",), "True", 'announcing from nodes "a", "c" with protocol "bgp"'),
        (False, (), "False", "no node announces a route: no selected node has a selected BGPPeer"),
    ):
        cluster = Cluster(
            config, dict.fromkeys(NODES, Candidate({}, peers=peers)), None, has_routers
        )
        (patch,) = plan_announcement(obj, slices, cluster, 0).actions
        assert isinstance(patch, Patch)
        condition = patch.body["status"]["conditions"][0]
        assert (condition["status"], condition["message"]) == (status, message)
        assert announcing_node(patch.body) == ""


@pytest.mark.parametrize(
    ("reports", "expected"),
    [
        ({"a": "", "b": "a", "c": "a"}, ["b"]),
        ({"a": "", "b": "", "c": "ab"}, ["c"]),
        ({"a": "b", "b": "", "c": "b"}, ["a"]),
        ({"a": "bc", "b": "a", "c": "a"}, ["b", "a"]),
        ({"a": "b", "b": "ac", "c": "b"}, ["a", "b"]),
        ({"a": "b", "b": "a"}, ["a", "b"]),
    ],
)
def test_the_reports_of_failures_give_the_owners(reports: dict[str, str], expected: Any) -> None:
    assert owners(reports) == expected


@pytest.mark.parametrize(
    ("image", "init_image", "is_installed"),
    [
        ("quay.io/metallb/speaker@sha256:0", "quay.io/metallb/speaker", True),
        ("quay.io/metallb/speaker:v1", "quay.io/frrouting/frr:9", False),
        ("example.org/metallb/speaker:v1", "quay.io/metallb/speaker", False),
    ],
)
def test_only_speakers_that_can_start_replace_the_built_in_ones(
    image: str, init_image: str, is_installed: bool
) -> None:
    spec = {"containers": [{"image": image}], "initContainers": [{"image": init_image}]}
    daemon_set = {"metadata": {"name": "speaker"}, "spec": {"template": {"spec": spec}}}
    assert (find_installation([daemon_set], []) is not None) == is_installed


def test_other_services_are_not_announced() -> None:
    assert reconcile(load_balancer("1.2.3.4"), a={}) == Plan()
    assert reconcile(load_balancer(ADDRESS, loadBalancerClass="example.org/lb"), a={}) == Plan()
    obj = load_balancer(ADDRESS)
    obj["status"]["conditions"] = [FOREIGN]
    reconcile(obj, a={})
    obj["spec"]["type"] = "ClusterIP"
    reconcile(obj, a={})
    assert obj["status"]["conditions"] == [FOREIGN]


@pytest.mark.parametrize(
    ("conditions", "labels", "expected"),
    [
        ({"Ready": "True", "NetworkUnavailable": "False"}, {}, True),
        ({"Ready": "Unknown"}, {}, True),
        ({"Ready": "True", "NetworkUnavailable": "True"}, {}, False),
        ({"Ready": "True"}, {EXCLUDED: ""}, False),
    ],
)
def test_candidates(conditions: dict[str, str], labels: dict[str, str], expected: bool) -> None:
    listed = [{"type": name, "status": status} for name, status in conditions.items()]
    node = {"metadata": {"name": "a", "labels": labels}, "status": {"conditions": listed}}
    assert (candidate_of(node) is not None) == expected


WITNESS = Candidate({}, has_report=True)
NOT_READY = WITNESS._replace(is_ready=False)


@pytest.mark.parametrize(
    ("others", "members", "is_live"),
    [
        pytest.param([WITNESS], "abc", True, id="witnessed"),
        pytest.param([WITNESS], "bc", False, id="no member"),
        pytest.param([WITNESS, WITNESS._replace(failed=("a",))], "abc", False, id="accused"),
        pytest.param([WITNESS, NOT_READY._replace(failed=("a",))], "abc", True, id="stale report"),
        pytest.param([Candidate({})], "abc", False, id="no memberlist"),
        pytest.param([], "a", True, id="no successor"),
    ],
)
def test_a_not_ready_node_stays_a_candidate_while_memberlist_has_it(
    others: list[Candidate], members: str, is_live: bool
) -> None:
    candidates = dict(zip("abc", [NOT_READY._replace(failed=("b",)), *others], strict=False))
    live = live_candidates(candidates, {*members})
    assert live.get("a") == (NOT_READY if is_live else None)
