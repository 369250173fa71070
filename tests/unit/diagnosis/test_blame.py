"""Which changes of the journal touch a failure, and which one is blamed for it."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import Any

import pytest

from podwire.diagnosis.core.changes.listing import MAX_CHANGES, with_changes
from podwire.diagnosis.core.changes.relevance import touches, touches_on
from podwire.diagnosis.core.changes.scope import scope_of
from podwire.diagnosis.core.journal.search import MAX_TRIALS
from podwire.diagnosis.core.model.attempt import Lookup
from podwire.diagnosis.core.model.change import Change
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.output.change_lines import change_lines, fitted_change_lines
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.changes.records import key_of, settings_of
from podwire.emulator.kube.changes.undo import MAX_SINGLE_UNDOS
from podwire.emulator.kube.client.meta import format_time
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis import packets, services
from tests.support.diagnosis.packets import CLIENT, NODE_0, NODE_1, SERVICE_IP, WEB_IP

Fields = dict[str, Any]
UNKNOWN = Finding(FindingKind.SYMPTOM, Depth.UNKNOWN, "Unknown.", "Look.", Subject("Address", "a"))
WEB = Subject("Service", "web", "default")
STEPS = (
    packets.step(CLIENT, "sent", device="eth0"),
    packets.step(NODE_0, "route", device="flannel.1"),
    packets.drop(NODE_1, "no_route"),
)
LOST = packets.lost(*STEPS, address=SERVICE_IP, endpoint=WEB_IP)
REFUSED = replace(LOST, result="refused")
OF_DEPLOYMENT = {
    "labels": {"app": "web", "pod-template-hash": "abc"},
    "ownerReferences": [{"kind": "ReplicaSet", "name": "web-abc", "controller": True}],
}


def versioned(obj: Fields, api_version: str = "v1") -> Fields:
    return settings_of({"apiVersion": api_version, **obj})


def thing(
    kind: str, name: str, namespace: str = "default", group: str = "", **fields: Any
) -> Fields:
    return versioned(build.api_object(kind, name, namespace, **fields), f"{group}/v1".lstrip("/"))


def record(before: Fields | None, after: Fields | None, time: float = 100) -> Any:
    return {"time": time, "actor": "me", "before": before, "after": after, "is_partial": False}


def relabeled(obj: Fields, key: str = "example.com/changed") -> Any:
    metadata = {**obj["metadata"], "labels": {key: "yes"}}
    return record(obj, {**obj, "metadata": metadata})


def policy(app: str, namespace: str = "default") -> Fields:
    spec = {"podSelector": {"matchLabels": {"app": app}}}
    return thing("NetworkPolicy", "p", namespace, "networking.k8s.io", spec=spec)


def route(*hosts: str) -> Fields:
    return thing("HTTPRoute", "r", group="gateway.networking.k8s.io", spec={"hostnames": [*hosts]})


# A change, and whether it touches a lost connection and a refused one.
CHANGES = {
    "the client": (relabeled(thing("Pod", "client")), True, True),
    "a label that nothing reads": (relabeled(thing("Pod", "client"), "owner"), False, False),
    "a label of a selector": (relabeled(thing("Pod", "client"), "app"), True, True),
    "a pod that was selected": (relabeled(thing("Pod", "x", labels={"app": "web"})), True, True),
    "a pod elsewhere": (relabeled(thing("Pod", "x", "other", labels={"app": "web"})), False, False),
    "the Service's creation": (record(None, versioned(build.service("web"))), False, False),
    "a Service with the address": (record(versioned(build.service("old")), None), True, True),
    "another Service": (record(versioned(build.service("db", ip="10.96.0.9")), None), False, False),
    "a new external IP": (
        record(None, versioned(build.service("new", externalIPs=[WEB_IP]))),
        True,
        True,
    ),
    "a slice": (record(None, versioned(build.endpoint_slice("web"))), True, True),
    "another slice": (record(None, versioned(build.endpoint_slice("db"))), False, False),
    "the server's policy": (record(None, policy("web")), True, False),
    "a policy for others": (record(None, policy("db")), False, False),
    "a policy elsewhere": (record(None, policy("web", "other")), False, False),
    "the namespace": (relabeled(thing("Namespace", "default", "")), True, False),
    "a node on the path": (relabeled(thing("Node", "node-1", "")), True, False),
    "another node": (relabeled(thing("Node", "node-2", "")), False, False),
    "a route for the host": (record(route("*.test"), None), True, True),
    "the route's creation": (record(None, route("*.test")), False, False),
    "a route for others": (record(route("other.test", "*.shop.test"), None), False, False),
    "Calico": (record(None, thing("IPPool", "p", "", "crd.projectcalico.org")), True, False),
    "MetalLB": (record(None, thing("IPAddressPool", "p", "m", "metallb.io")), False, False),
    "CoreDNS": (relabeled(thing("ConfigMap", "coredns", "kube-system")), False, False),
    "kube-proxy": (relabeled(thing("ConfigMap", "kube-proxy", "kube-system")), True, True),
    "flannel": (relabeled(thing("ConfigMap", "kube-flannel-cfg", "kube-flannel")), True, False),
    "a ConfigMap": (relabeled(thing("ConfigMap", "flannel")), False, False),
}


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_touches_the_failures_in_which_it_can_have_a_part(name: str) -> None:
    change, *expected = CHANGES[name]
    evidence, found = packets.scene(network="flannel"), []
    for exchange in (LOST, REFUSED):
        attempt = packets.attempt(exchange)
        attempt = replace(attempt, destination=attempt.destination._replace(host="shop.test"))
        found.append(touches(change, scope_of(UNKNOWN, attempt, evidence), evidence))
    assert found == expected


def test_a_failed_lookup_involves_coredns_and_the_service_with_the_name() -> None:
    evidence = packets.scene()
    attempt = services.attempt(host="db.shop", lookup=Lookup("db.shop", "dns", error="NXDOMAIN"))
    scope = scope_of(UNKNOWN, attempt, evidence)
    assert touches(CHANGES["CoreDNS"][0], scope, evidence)
    for namespace, expected in (("shop", True), ("default", False)):
        deleted = versioned(build.service("db", ip="10.96.0.9", namespace=namespace))
        assert touches(record(deleted, None), scope, evidence) is expected


def command(netns: str = "root", time: float = 100, **effect: Any) -> Any:
    defaults = {
        "kind": "rule",
        "version": 4,
        "subject": "",
        "device": "",
        "before": "",
        "after": "x",
    }
    return {
        "time": time,
        "kind": "kernel",
        "netns": netns,
        "pod": "",
        "daemon": "",
        "command": ["change", str(time)],
        "effects": [defaults | effect],
        "is_in_effect": True,
        "undo": [],
    }


@pytest.mark.parametrize(
    ("machine", "change", "expected"),
    [
        ("node-0", command(), True),
        ("node-2", command(), False),
        ("node-0", command("cni-other"), False),
        ("node-1", command("cni-web"), True),
        ("node-0", command(version=6), False),
        ("node-0", command(after="-s 192.0.2.1/32 -j DROP"), False),
        ("node-0", command(after="! -s 192.0.2.1/32 -j DROP"), True),
        ("node-0", command(after="-d 10.244.1.0/24 -j DROP"), True),
        ("node-0", command(kind="route", subject="10.244.1.0/24"), True),
        ("node-0", command(kind="route", subject="192.0.2.0/24"), False),
        ("node-0", command(kind="device", device="flannel.1", version=0), True),
        ("node-0", command(kind="device", device="dummy0"), False),
        ("node-1", command(kind="device", device="dummy0"), True),
        ("node-1", command() | {"kind": "daemon"}, True),
        ("node-2", command() | {"kind": "daemon"}, False),
        ("node-0", command() | {"kind": "file", "pod": "default/client"}, True),
        ("node-0", command() | {"kind": "file", "pod": "default/other"}, False),
    ],
)
def test_a_command_touches_the_packets_that_pass_its_effects(
    machine: str, change: Any, expected: bool
) -> None:
    scope = scope_of(UNKNOWN, packets.attempt(LOST), packets.scene())
    assert touches_on(machine, change, scope, (4,)) is expected


def test_changes_are_ordered_by_their_ages_and_the_one_at_the_loss_is_suspected() -> None:
    # The clock of node-1 is far ahead, so its change has the latest time, but is the oldest.
    early = {"now": 130, "drops": [], "changes": [command(time=t) for t in range(100, 120)]}
    ahead = {"now": 900, "drops": [], "changes": [command(time=800)]}
    evidence = packets.scene(("node-0", {"history": early}), ("node-1", {"history": ahead}))
    finding = with_changes(UNKNOWN, packets.attempt(LOST), evidence)
    assert [change.age_s for change in finding.changes] == [*range(11, 11 + MAX_CHANGES)]
    assert finding.cause.endswith("may be the reason: on node-1: change 800.")
    assert finding.remedy == UNKNOWN.remedy


def test_the_command_that_added_the_dialed_address_is_not_suspected() -> None:
    address = "198.51.100.7"
    effect = {"kind": "address", "version": 4, "device": "eth0", "before": ""}
    added = command(time=110)
    added["effects"] = [{**effect, "subject": f"{address}/32", "after": f"{address}/32"}]
    history = {"now": 130, "drops": [], "changes": [added]}
    evidence = packets.scene(("node-1", {"history": history}))
    finding = with_changes(
        UNKNOWN, packets.attempt(packets.lost(*STEPS, address=address)), evidence
    )
    assert len(finding.changes) == 1
    assert finding.cause == UNKNOWN.cause


def blame(
    kind: FindingKind, about: Subject, objects: list[Fields], *changes: Any, cause: str = "Broken."
) -> Finding:
    """Return a finding with its changes; ``objects`` are today's, and the pods listen on 80."""
    listening = {obj["metadata"]["name"]: [80] for obj in objects if obj["kind"] == "Pod"}
    kinds = {"Deployment": [], "Service": [], "Pod": []}
    evidence = services.cluster_with(*objects, listening=listening)
    today = [versioned(obj, "apps/v1" if obj["kind"] == "Deployment" else "v1") for obj in objects]
    evidence = replace(
        evidence,
        objects={**kinds, **evidence.objects},
        object_changes=changes,
        changed_objects={key_of(obj): obj for obj in today},
        journal_time=200,
    )
    return with_changes(Finding(kind, Depth.SERVICE, cause, "Guess.", about), None, evidence)


def test_the_newest_undo_that_repairs_a_service_is_the_remedy() -> None:
    pod, old_pod = services.web_pod(labels={"app": "wbe"}), services.web_pod()
    service, old_service = build.service("web"), build.service("web", selector={"app": "wbe"})
    changes = (
        record(versioned(old_service), versioned(service)),
        record(versioned(old_pod), versioned(pod)),
        record(versioned(service), versioned(service := build.service("web", sessionAffinity="X"))),
    )
    finding = blame(FindingKind.SELECTOR_MISMATCH, WEB, [pod, service], *changes)
    assert finding.remedy == "Undo that change: kubectl label pod/web-1 --overwrite app=web"
    assert "follows a change: in Pod web-1, metadata.labels.app changed" in finding.cause


def test_only_the_wrong_field_of_a_change_is_undone() -> None:
    service = build.service("web", target_port=81, sessionAffinity="ClientIP")
    change = record(versioned(build.service("web")), versioned(service))
    finding = blame(FindingKind.TARGET_PORT, WEB, [services.web_pod(), service], change)
    assert finding.remedy.endswith('"path":"/spec/ports/0/targetPort","value":80}]\'')
    assert finding.remedy.startswith("Set targetPort to 80 again: kubectl patch service/web")
    assert "sessionAffinity" not in finding.remedy + finding.cause


def test_harmless_edits_do_not_hide_the_one_that_broke_a_service() -> None:
    count = MAX_SINGLE_UNDOS + 1
    versions = [build.service("web")]
    for total in range(count, MAX_TRIALS + 2 * count, count):
        notes = {f"example.com/note-{number}": "x" for number in range(total)}
        versions.append(build.service("web", target_port=81, metadata={"annotations": notes}))
    changes = [record(*pair) for pair in pairwise(map(versioned, versions))]
    finding = blame(FindingKind.TARGET_PORT, WEB, [services.web_pod(), versions[-1]], *changes)
    assert finding.remedy.startswith("Set targetPort to 80 again")


@pytest.mark.parametrize(
    ("cause", "times"), [("Broken.", [0, 12, 11]), ("example.com/note-9 is wrong.", [9, 0, 12])]
)
def test_metadata_is_listed_last_unless_the_cause_names_it(cause: str, times: list[int]) -> None:
    versions = [build.service("web")]
    for total in range(MAX_CHANGES + 3):
        labels = {f"example.com/note-{number}": "x" for number in range(total + 1)}
        versions.append(build.service("web", target_port=81, metadata={"labels": labels}))
    changes = [record(*pair, time) for time, pair in enumerate(pairwise(map(versioned, versions)))]
    objects = [services.web_pod(), versions[-1]]
    finding = blame(FindingKind.TARGET_PORT, WEB, objects, *changes, cause=cause)
    assert [change.time for change in finding.changes[:3]] == times


def test_a_service_that_never_worked_keeps_the_explainer_s_remedy() -> None:
    service = build.service("web", target_port=82)
    change = record(versioned(build.service("web", target_port=81)), versioned(service))
    finding = blame(FindingKind.TARGET_PORT, WEB, [services.web_pod(), service], change)
    assert (finding.cause, finding.remedy, len(finding.changes)) == ("Broken.", "Guess.", 1)


@pytest.mark.parametrize(("replicas", "remedy"), [(1, "Undo that change: echo "), (0, "Guess.")])
def test_a_deleted_workload_is_created_again_if_it_had_pods(replicas: int, remedy: str) -> None:
    deleted = record(versioned(services.workload(replicas=replicas), "apps/v1"), None)
    finding = blame(FindingKind.SELECTOR_MISMATCH, WEB, [build.service("web")], deleted)
    assert finding.remedy.startswith(remedy)


@pytest.mark.parametrize(
    ("created_at", "failed_at", "field", "verdict"),
    [
        (100, 101, "command", "this follows a change"),
        (100, 160, "command", "may be the reason"),
        (50, 51, "command", "may be the reason"),
        (100, 101, "args", "may be the reason"),
        (100, 101, "workingDir", "Broken."),
    ],
)
def test_a_new_executable_is_blamed_only_if_its_pod_never_worked(
    created_at: int, failed_at: int, field: str, verdict: str
) -> None:
    old, new = services.workload(), services.workload()
    new["spec"]["template"]["spec"]["containers"][0][field] = ["false"]
    metadata = {**OF_DEPLOYMENT, "creationTimestamp": format_time(created_at)}
    ready = {"type": "Ready", "status": "False", "lastTransitionTime": format_time(failed_at)}
    unready = [{"name": new["spec"]["template"]["spec"]["containers"][0]["name"]}]
    status = {"conditions": [ready], "containerStatuses": unready}
    pod = services.web_pod(metadata=metadata, status=status)
    change = record(versioned(old, "apps/v1"), versioned(new, "apps/v1"))
    finding = blame(FindingKind.POD_CRASH, Subject("Pod", "web-1", "default"), [new, pod], change)
    assert verdict in finding.cause
    assert finding.remedy.startswith("Undo") is (verdict == "this follows a change")


@pytest.mark.parametrize(("last_failure", "is_blamed"), [(95, False), (60, True)])
def test_a_change_to_a_failing_workload_is_not_its_fault(
    last_failure: int, is_blamed: bool
) -> None:
    old, new = services.workload(command=["a"]), services.workload(command=["b"])
    pod = services.web_pod(metadata=OF_DEPLOYMENT)
    crash = build.api_object(
        "Event",
        "crash",
        involvedObject={"name": "web-old-1", "namespace": "default"},
        reason="BackOff",
        firstTimestamp=format_time(50),
        lastTimestamp=format_time(last_failure),
    )
    change = record(versioned(old, "apps/v1"), versioned(new, "apps/v1"))
    about = Subject("Pod", "web-1", "default")
    finding = blame(FindingKind.POD_CRASH, about, [new, pod, crash], change)
    assert ("command[0] changed" in finding.cause) is is_blamed


def test_fields_that_may_each_break_a_pod_are_undone_together() -> None:
    old, new = services.workload(), services.workload()
    new["spec"]["template"]["spec"]["containers"][0] |= {"image": "b", "args": ["-x"]}
    pod = services.web_pod(metadata={**OF_DEPLOYMENT, "creationTimestamp": format_time(100)})
    change = record(versioned(old, "apps/v1"), versioned(new, "apps/v1"))
    finding = blame(FindingKind.POD_CRASH, Subject("Pod", "web-1", "default"), [new, pod], change)
    assert "image was added" in finding.cause
    assert "args was added" in finding.cause


def test_a_pod_that_was_deleted_before_the_service_existed_is_not_restored() -> None:
    service = build.service("web", metadata={"creationTimestamp": format_time(150)})
    for time, remedy in ((100, "Guess."), (160, "Undo that change: echo ")):
        deleted = record(versioned(services.web_pod()), None, time)
        assert blame(FindingKind.SELECTOR_MISMATCH, WEB, [service], deleted).remedy.startswith(
            remedy
        )


def test_the_text_omits_a_long_undo_and_all_if_the_remedy_has_one() -> None:
    undos = ("kubectl a", "kubectl b", "x" * 200)
    changes = tuple(
        Change(0, "object", "T", f"c{i}", undo=u, age_s=65) for i, u in enumerate(undos)
    )
    undoing = replace(UNKNOWN, remedy=Remedy("Undo", "kubectl a"), changes=changes)
    assert change_lines(undoing) == [f"Change: 65s ago, c{i}" for i in range(3)]
    finding = replace(UNKNOWN, changes=changes)
    assert change_lines(finding) == [
        "Change: 65s ago, c0",
        "        undo: kubectl a",
        "Change: 65s ago, c1",
        "        undo: kubectl b",
        "Change: 65s ago, c2",
        "        all changes and undos: podwire changes -v",
    ]
    assert fitted_change_lines(finding, 6) == change_lines(finding)
    assert fitted_change_lines(finding, 2) == [
        "Change: 65s ago, c0",
        "Change: 65s ago, c1 (more: podwire changes -v)",
    ]
    assert fitted_change_lines(finding, -3) == ["Change: 65s ago, c0 (more: podwire changes -v)"]


def test_a_new_pod_behind_a_service_is_listed_but_not_deleted() -> None:
    service = build.service("web")
    old_pod, new_pod = services.web_pod(), services.web_pod(2, spec={"hostNetwork": True})
    creation = record(None, versioned(new_pod))
    finding = blame(FindingKind.ENDPOINT_CLOSED, WEB, [old_pod, new_pod, service], creation)
    assert ([each.target for each in finding.changes], finding.remedy) == (["Pod web-2"], "Guess.")


def test_a_restart_and_a_change_that_was_overwritten_are_not_listed() -> None:
    old, new = services.workload(), services.workload()
    new["spec"]["template"]["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": "1"}
    changes = (
        record(versioned(old, "apps/v1"), versioned(new, "apps/v1")),
        record(versioned(build.service("web", port=1)), versioned(build.service("web", port=2))),
    )
    assert blame(FindingKind.SYMPTOM, WEB, [new, build.service("web")], *changes).changes == ()


def test_a_change_that_was_made_twice_is_listed_once() -> None:
    old, new = versioned(build.service("web")), versioned(build.service("web", port=2))
    changes = (record(old, new, 1), record(new, old, 2), record(old, new, 3))
    finding = blame(FindingKind.SYMPTOM, WEB, [build.service("web", port=2)], *changes)
    assert [change.time for change in finding.changes] == [3]


def test_the_port_of_a_manual_endpoint_is_restored() -> None:
    pod, service = services.web_pod(), build.service("web", selector=None)
    old, new = services.slice_of(pod), services.slice_of(pod, port=81)
    change = record(versioned(old), versioned(new))
    finding = blame(FindingKind.TARGET_PORT, WEB, [pod, service, new], change)
    assert finding.remedy.startswith("Set port to 80 again: kubectl patch endpointslice/web-1")


@pytest.mark.parametrize(
    ("edited", "is_undone"), [("listen 80;", True), ("port_in_redirect on;", False)]
)
def test_a_server_is_restarted_with_its_old_port(edited: str, is_undone: bool) -> None:
    old, new = (
        build.api_object("ConfigMap", "site", data={"a": f"x\n{line}\n"}) for line in ("y", edited)
    )
    pod = services.web_pod(
        metadata=OF_DEPLOYMENT,
        spec={"volumes": [{"projected": {"sources": [{"configMap": {"name": "site"}}]}}]},
    )
    objects = [pod, build.service("web", target_port=82), new]
    change = record(versioned(old), versioned(new))
    finding = blame(FindingKind.TARGET_PORT, WEB, objects, change, cause="Port 82 is closed.")
    assert "in ConfigMap site, line 2" in finding.cause
    assert finding.remedy.endswith("&& kubectl rollout restart deployment/web") is is_undone


def test_a_node_s_change_is_behind_a_pod_that_finds_no_node() -> None:
    old, new = (build.node_object("node-0", spec={"unschedulable": flag}) for flag in (False, True))
    new["metadata"]["labels"] = old["metadata"]["labels"] = {"disk": "hdd"}
    pod = services.web_pod(spec={"nodeName": "", "nodeSelector": {"disk": "hdd"}})
    about, change = Subject("Pod", "web-1", "default"), record(versioned(old), versioned(new))
    finding = blame(FindingKind.POD_UNSCHEDULABLE, about, [pod, new], change)
    assert finding.remedy.startswith("Undo that change: kubectl patch node/node-0")
    pod["spec"]["nodeSelector"] = {"disk": "ssd"}
    assert blame(FindingKind.POD_UNSCHEDULABLE, about, [pod, new], change).remedy == "Guess."


def test_a_deleted_service_is_behind_an_unused_address_but_not_behind_a_failed_link() -> None:
    evidence = services.cluster_with(
        services.web_pod(), build.service("db", ip="10.96.0.9"), listening={"web-1": [80]}
    )
    evidence = replace(evidence, object_changes=[record(versioned(build.service("web")), None)])
    attempt = services.attempt(services.probe())
    unused = replace(UNKNOWN, kind=FindingKind.UNUSED_ADDRESS, depth=Depth.SERVICE)
    assert with_changes(unused, attempt, evidence).cause.endswith("Service web was deleted.")
    assert with_changes(replace(unused, depth=Depth.LINK), attempt, evidence).cause == unused.cause


def test_a_service_with_a_new_address_is_not_replaced_by_the_old_one() -> None:
    old, new = build.service("web"), build.service("web", ip="10.96.0.9")
    evidence = replace(
        services.cluster_with(services.web_pod(), new, listening={"web-1": [80]}),
        object_changes=[record(versioned(old), None), record(None, versioned(new))],
        changed_objects={key_of(versioned(new)): versioned(new)},
    )
    unused = replace(UNKNOWN, kind=FindingKind.UNUSED_ADDRESS, depth=Depth.SERVICE)
    finding = with_changes(unused, services.attempt(services.probe()), evidence)
    assert "spec.clusterIP changed from" in finding.cause
    assert finding.remedy == unused.remedy


def test_the_scope_has_the_addresses_of_a_tunnel_and_the_server_s_namespaces() -> None:
    tunnel = packets.header(packets.NODE_0_IP, packets.NODE_1_IP)
    lost = packets.lost(packets.drop(NODE_0, "no_route", outer=tunnel))
    query = packets.exchange(purpose="lookup", address="10.96.0.10", port=53)
    scope = scope_of(UNKNOWN, packets.attempt(query, lost), packets.scene())
    assert scope.addresses == {packets.CLIENT_IP, WEB_IP, packets.NODE_0_IP, packets.NODE_1_IP}
    assert set(scope.places) == {NODE_0, NODE_1, packets.WEB}
    assert not scope.needs_dns
