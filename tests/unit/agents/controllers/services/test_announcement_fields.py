"""The facts that the announcer writes beside its condition, and how nodes read them."""

from __future__ import annotations

import copy
import hashlib
import json
from typing import Any

import pytest

from podwire.agents.controllers.announcer.core import Candidate, Cluster, plan_announcement
from podwire.agents.controllers.shared.core.actions import Patch, Plan
from podwire.emulator.kube.apimachinery.patch import mergepatch
from podwire.emulator.kube.client.announcements import (
    ANNOUNCEMENT,
    Announcement,
    announced_condition,
    announcement_of,
    speaker_fails,
)
from podwire.emulator.kube.metallb.model import Defaults
from podwire.emulator.kube.metallb.objects import read_config
from podwire.emulator.net.addr import Prefix
from tests.support.builders import load_balancer

Object = dict[str, Any]
POOL = Prefix.parse("172.17.7.128/25")
ADDRESS = "172.17.7.129"
FIRST, SECOND = sorted("ab", key=lambda name: hashlib.sha256(f"{name}#{ADDRESS}".encode()).digest())
SLICES = [{"endpoints": [{"nodeName": "a"}]}]
HEALTHY = Candidate({})
PEERED = Candidate({}, peers=("tor",))
NO_SPEAKER = Candidate({}, has_speaker=False)
SETTING = "serviceLoadBalancerIPs"
ELECTED = f'announcing from node "{FIRST}" with protocol "layer2"'
NO_ROUTE = "no node announces a route"
ADD_POOL = f"the pod network has the routers' sessions; add the pool to {SETTING}"


def cluster(
    *,
    l2: Object | None = None,
    bgp: Object | None = None,
    first: Candidate = HEALTHY,
    second: Candidate = HEALTHY,
    **fields: Any,
) -> Cluster:
    """Return two nodes and one pool; ``l2`` and ``bgp`` are the specs of its advertisements."""
    specs = {
        "IPAddressPool": {"addresses": [str(POOL)]},
        "L2Advertisement": l2,
        "BGPAdvertisement": bgp,
    }
    metadata = {"name": "own", "namespace": "metallb-system"}
    objects = [
        {"kind": kind, "metadata": metadata, "spec": spec}
        for kind, spec in specs.items()
        if spec is not None
    ]
    return Cluster(read_config(objects, Defaults(POOL)), {FIRST: first, SECOND: second}, **fields)


def reconciled(before: Object, among: Cluster, now: float = 0) -> Object:
    """Return a Service after the announcer's patch."""
    patch, *_ = plan_announcement(before, SLICES, among, now).actions
    assert isinstance(patch, Patch)
    after: Object = mergepatch.apply(copy.deepcopy(before), patch.body)
    return after


def without_annotations(annotated: Object) -> Object:
    """Return a Service as release 0.3.0 would have stored it."""
    stored = copy.deepcopy(annotated)
    del stored["metadata"]["annotations"]
    return stored


# The messages are those that release 0.3.0 has stored in conditions.
CASES = {
    "all interfaces": (cluster(l2={}), ELECTED, Announcement(node=FIRST)),
    "selected interfaces": (
        cluster(l2={"interfaces": ["eth0", "eth7"]}),
        f"{ELECTED} on eth0",
        Announcement(node=FIRST, interfaces=("eth0",)),
    ),
    "split": (
        cluster(
            l2={"interfaces": ["eth0"]},
            first=Candidate({}, failed=(SECOND,)),
            second=Candidate({}, failed=(FIRST,)),
        ),
        f"{ELECTED} on eth0; the speakers have lost contact, so the address is also announced "
        f"from {SECOND}",
        Announcement(node=FIRST, interfaces=("eth0",), rivals=SECOND),
    ),
    "no speaker for either protocol": (
        cluster(l2={}, bgp={}, first=NO_SPEAKER, second=NO_SPEAKER, has_routers=True),
        f"no node answers ARP: no speaker pod runs on a, b; "
        f"{NO_ROUTE}: no speaker pod runs on a, b",
        Announcement(missing_speakers="no node answers ARP: no speaker pod runs on a, b"),
    ),
    "both protocols": (
        cluster(l2={}, bgp={}, second=PEERED, has_routers=True),
        f'{ELECTED}; announcing from nodes "{SECOND}" with protocol "bgp"',
        Announcement(node=FIRST, uses_bgp=True),
    ),
    "no session": (
        cluster(bgp={}, has_routers=True, ranges_setting=SETTING),
        f"{NO_ROUTE}: no selected node has an established BGP session; {ADD_POOL}",
        Announcement(uses_bgp=True, pool_setting=SETTING),
    ),
    "no peer": (
        cluster(bgp={}),
        f"{NO_ROUTE}: no selected node has a selected BGPPeer",
        Announcement(),
    ),
    "no community": (
        cluster(bgp={"communities": ["gold"]}),
        "a BGPAdvertisement waits for a Community that defines 'gold'",
        Announcement(uses_bgp=True),
    ),
    "pod network lacks the pool": (
        cluster(bgp={}, ranges_setting=SETTING),
        f"{NO_ROUTE}: {ADD_POOL}",
        Announcement(pool_setting=SETTING),
    ),
    "pod network has the pool": (
        cluster(ranges=(POOL,), ranges_setting=SETTING),
        f'the pod network is configured to announce {POOL} with protocol "bgp"',
        Announcement(uses_bgp=True),
    ),
}


@pytest.mark.parametrize(("among", "message", "facts"), CASES.values(), ids=CASES)
def test_the_annotation_and_an_earlier_releases_message_give_the_same_facts(
    among: Cluster, message: str, facts: Announcement
) -> None:
    annotated = reconciled(load_balancer(ADDRESS), among)
    assert announced_condition(annotated)["message"] == message
    assert announcement_of(annotated) == facts
    assert announcement_of(without_annotations(annotated)) == facts
    assert speaker_fails(annotated) == bool(facts.rivals or facts.missing_speakers)
    assert plan_announcement(annotated, SLICES, among, 0) == Plan()


def test_the_facts_do_not_depend_on_the_wording_of_the_message() -> None:
    facts = Announcement("b", ("eth1", "eth2"), "c", "none on d", uses_bgp=True, pool_setting="e")
    annotated = reconciled(load_balancer(ADDRESS), cluster(l2={}))
    annotated["status"]["conditions"][0]["message"] = "other words"
    annotated["metadata"]["annotations"][ANNOUNCEMENT] = facts.annotation("other words")
    assert announcement_of(annotated) == facts


def test_a_service_of_an_earlier_release_gets_the_annotation_and_nothing_else() -> None:
    among = cluster(l2={})
    annotated = reconciled(load_balancer(ADDRESS), among, now=0)
    stored = without_annotations(annotated)
    assert len(plan_announcement(stored, SLICES, among, 3600).actions) == 1
    assert reconciled(stored, among, now=3600) == annotated


@pytest.mark.parametrize(
    "annotation",
    [Announcement(node=SECOND).annotation("another message"), "{", "[]", "{}", "7", "[" * 9999],
    ids=["copied", "no JSON", "list", "no checksum", "number", "deep"],
)
def test_a_copied_or_damaged_annotation_is_ignored_and_repaired(annotation: str) -> None:
    among = cluster(l2={})
    annotated = reconciled(load_balancer(ADDRESS), among)
    edited = copy.deepcopy(annotated)
    edited["metadata"]["annotations"][ANNOUNCEMENT] = annotation
    assert announcement_of(edited) == Announcement(node=FIRST)
    assert reconciled(edited, among) == annotated


def test_an_annotation_without_a_condition_appoints_no_node() -> None:
    exported = reconciled(load_balancer(ADDRESS), cluster(l2={}))
    assert json.loads(exported["metadata"]["annotations"][ANNOUNCEMENT])["node"] == FIRST
    del exported["status"]
    assert announcement_of(exported) == Announcement()


def test_the_annotation_is_removed_with_the_condition() -> None:
    among = cluster(l2={})
    annotated = reconciled(load_balancer(ADDRESS), among)
    annotated["metadata"]["annotations"]["owner"] = "shop"
    annotated["spec"]["type"] = "ClusterIP"
    after = reconciled(annotated, among)
    assert (after["metadata"]["annotations"], announced_condition(after)) == ({"owner": "shop"}, {})
