"""A ``Local`` traffic policy is kept if a later change has taken the endpoint from a node."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.services.moved_pods import with_moved_pods
from tests.support.diagnosis.calls import CRASHED
from tests.support.diagnosis.edits import Delete, annotated, edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, api_object, node_object, pod, service
from tests.support.diagnosis.servers import OLD, site
from tests.support.diagnosis.services import (
    NODE_0_IP,
    OUTSIDE_CLIENT,
    about,
    attempt,
    client_pod,
    finding,
    port,
    probe,
    step,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

LOCAL = service("web", internalTrafficPolicy="Local")
EXTERNAL = service("web", externalTrafficPolicy="Local", ports=[port(80, nodePort=30080)])
POLICY = finding("traffic-policy", "Service/web", "No local endpoint.", "Change the policy.")
UNANNOUNCED = replace(POLICY, kind="not-announced")
NODE_0, NODE_1 = (node_object(f"node-{n}", labels={"zone": zone}) for n, zone in enumerate("ab"))
LOCAL_POD = web_pod(2, node="node-0")
DAEMONS = workload(kind="DaemonSet")
TAINTED = with_field(NODE_0, "spec.taints", [{"key": "a", "effect": "NoExecute"}])
CORDONED = with_field(NODE_0, "spec.unschedulable", True)
IN_ZONE_A = {"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]}
REQUIRED = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [IN_ZONE_A]}}
DROPPED = attempt(probe())
RUN_A_POD = (
    "Run a pod of the Service on node-0; the policy Cluster would open the Service on all nodes."
)


def placed(name: str = "web", **spec: Any) -> Fields:
    obj = workload(name)
    obj["spec"]["template"]["spec"] |= spec
    return obj


def explained(
    existing: Fields, *writes: Any, known: Finding = POLICY, traced: Any = DROPPED
) -> Any:
    """Explain a failure on node-0; the only endpoint is on node-1."""
    before = site(NODE_0, NODE_1, LOCAL, owned(client_pod(), "client"), existing)
    return with_moved_pods(known, traced, edited(before, *writes))


@pytest.mark.parametrize(
    ("bound", "write"),
    [
        (placed(nodeName="node-0"), placed(nodeName="node-1")),
        (placed(affinity={"nodeAffinity": REQUIRED}), workload()),
        (placed(nodeName="node-0"), with_field(placed(nodeName="node-0"), "spec.replicas", 0)),
        (DAEMONS, Delete(DAEMONS)),
        (LOCAL_POD, Delete(LOCAL_POD)),
    ],
)
def test_a_change_is_undone_if_that_puts_a_pod_back_on_the_node(bound: Fields, write: Any) -> None:
    found = explained(bound, write)
    assert found.cause.startswith("No local endpoint; it lost its endpoint because ")
    assert found.remedy.startswith("Undo that change, so that a pod runs on node-0: ")
    assert explained(bound, annotated(bound)) is None
    # Now the policy is newer than the move.
    assert explained(bound, service("web"), write, LOCAL) is None


@pytest.mark.parametrize(
    ("existing", "write", "clause"),
    [
        (workload(), Delete(workload()), "Deployment web was deleted"),
        (workload(replicas=2), workload(), "in Deployment web, spec.replicas"),
        (workload(), workload(command=["new"]), "in Deployment web, spec.template"),
        (workload(), CORDONED, "in Node node-0, spec.unschedulable"),
        (DAEMONS, TAINTED, "in Node node-0, spec.taints"),
        (placed(nodeSelector={"zone": "a"}), node_object("node-0"), "in Node node-0, metadata"),
        (with_field(LOCAL, "spec.selector.app", "old"), LOCAL, "in Service web, spec.selector"),
    ],
)
def test_a_change_that_leaves_the_choice_to_the_scheduler_is_only_named(
    existing: Fields, write: Any, clause: str
) -> None:
    found = explained(existing, write, annotated(LOCAL))
    assert f"a change since the policy was set may have moved a pod: {clause}" in found.cause
    assert found.remedy == RUN_A_POD


@pytest.mark.parametrize(
    ("existing", "write"),
    [
        (workload(), workload(replicas=1)),
        (workload(), workload("db")),
        (workload(), annotated(NODE_0)),
        (workload(), Delete(NODE_1)),
        (workload(), with_field(NODE_1, "spec.unschedulable", True)),
        (workload(namespace="test"), Delete(workload(namespace="test"))),
        (workload("db"), TAINTED),
        (DAEMONS, CORDONED),
        (placed(nodeSelector={"zone": "b"}), TAINTED),
        (web_pod(2), Delete(web_pod(2))),
        (LOCAL_POD, with_field(LOCAL_POD, "metadata.labels.tier", "front")),
        (service("web", selector={"app": "old"}), LOCAL),
    ],
)
def test_other_changes_leave_the_policy_at_fault(existing: Fields, write: Any) -> None:
    assert explained(existing, write) is None


def test_a_local_pod_that_is_not_ready_is_the_reason() -> None:
    crashed = with_field(CRASHED, "metadata.labels.app", "web")
    assert "kubectl logs shop" in explained(crashed).remedy
    assert explained(with_field(crashed, "spec.nodeName", "node-1")) is None
    assert explained(with_field(crashed, "status.phase", "Failed")) is None
    assert explained(with_field(crashed, "metadata.deletionTimestamp", OLD)) is None


FORMER_CLIENT = owned(pod("former", node="node-1", labels={"app": "client"}), "client")


@pytest.mark.parametrize(
    ("deleted", "is_suspect"),
    [
        (FORMER_CLIENT, True),
        (workload("client"), True),
        (placed("client", nodeName="node-0"), False),
        (with_field(FORMER_CLIENT, "metadata.namespace", "test"), False),
        (pod("db", node="node-1"), False),
    ],
)
def test_the_client_may_have_moved_away_from_an_endpoint(deleted: Fields, is_suspect: bool) -> None:
    found = explained(deleted, Delete(deleted))
    assert bool(found) == is_suspect
    assert not found or found.remedy.startswith("Run the client and a server on the same node")
    assert explained(deleted, annotated(deleted)) is None


def test_only_the_policy_for_the_clients_address_counts() -> None:
    both = with_field(EXTERNAL, "spec.internalTrafficPolicy", "Local")
    history = EXTERNAL, DAEMONS, Delete(DAEMONS), both
    assert explained(*history) is None
    assert explained(
        *history, traced=attempt(probe(NODE_0_IP, 30080, "timeout", step()), client=OUTSIDE_CLIENT)
    )


def test_only_a_packet_that_the_policy_has_dropped_is_explained() -> None:
    explain = partial(explained, DAEMONS, Delete(DAEMONS))
    assert explain(traced=attempt(backend=DROPPED))
    assert explain(traced=None) is None
    assert explain(traced=attempt(probe(result="ok"))) is None
    assert explain(known=replace(POLICY, kind="target-port")) is None
    assert explain(known=replace(POLICY, subject=about("Service/gone"))) is None
    assert explain(known=UNANNOUNCED) is None
    assert explain(Delete(NODE_0)) is None


@pytest.mark.parametrize(
    ("later", "is_move_blamed"),
    [
        (annotated(NODE_1), True),
        (node_object("node-0"), True),
        (annotated(node_object("node-1")), False),
        (api_object("L2Advertisement.metallb.io", "all", spec={}), False),
    ],
)
def test_a_move_explains_a_missing_announcement_unless_the_speakers_changed_later(
    later: Fields, is_move_blamed: bool
) -> None:
    found = explained(LOCAL_POD, EXTERNAL, Delete(LOCAL_POD), later, known=UNANNOUNCED)
    assert bool(found) == is_move_blamed


def test_a_pod_leaves_an_announcing_node_by_its_labels_or_its_replacement() -> None:
    explain = partial(explained, LOCAL_POD, EXTERNAL, known=UNANNOUNCED)
    relabeled = with_field(LOCAL_POD, "metadata.labels.app", "debug")
    assert "on a node that may announce its address" in explain(relabeled).remedy
    assert "spec.nodeName changed" in explain(Delete(LOCAL_POD), web_pod(2)).cause
    assert explain(Delete(web_pod())) is None
