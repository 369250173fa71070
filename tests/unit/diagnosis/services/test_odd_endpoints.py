"""Why a wrong server is an endpoint of a Service, and which remedy removes only that one."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.services.applications import is_stranger
from podwire.diagnosis.core.services.membership import why_endpoint
from tests.support.diagnosis.edits import START, annotated, created, edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, api_object, endpoint_slice, pod, service
from tests.support.diagnosis.policies import calico_policy, policy
from tests.support.diagnosis.servers import ADMIN_IP, WEB_IP, admin_pod
from tests.support.diagnosis.services import (
    cluster_with,
    patch_command,
    slice_of,
    web_pod,
    workload,
)

WEB = service("web")
ODD = admin_pod(app="web")
REPAIR = "Repair the pod, or give it labels that the selector excludes"


def explained(*existing: Fields, writes: Any = ()) -> Any:
    """Explain the endpoint at ``ADMIN_IP``; the one at ``WEB_IP`` is right."""
    evidence = edited(cluster_with(*existing), *writes)
    return why_endpoint(evidence.get("Service", "web", "default"), ADMIN_IP, [WEB_IP], evidence)


def test_a_replica_or_a_pod_without_a_right_one_is_not_odd() -> None:
    assert explained(WEB, workload(), owned(web_pod()), owned(ODD)) is None
    assert explained(WEB, ODD) is None
    assert explained(WEB, web_pod(), admin_pod()) is None


@pytest.mark.parametrize(("delay_s", "is_new"), [(3, False), (4, True)])
def test_a_listed_address_is_new_if_it_did_not_come_with_the_service(
    delay_s: int, is_new: bool
) -> None:
    listing = endpoint_slice("web", [{"addresses": [ADMIN_IP]}])
    found = explained(created(WEB, START - delay_s), writes=[listing])
    assert found.reason == f"EndpointSlice web-1 lists its address {ADMIN_IP}"
    assert found.is_new == is_new
    assert not explained(WEB, listing).is_new


def test_a_listed_address_that_has_passed_to_another_pod() -> None:
    found = explained(WEB, admin_pod(), slice_of(pod("db", ip=ADMIN_IP)))
    assert found.reason.endswith("for the pod db, which no longer has it")
    assert found.is_new


def test_a_service_that_publishes_unready_pods_stops_doing_so() -> None:
    publishing = service("web", publishNotReadyAddresses=True)
    unready = web_pod(2, ip=ADMIN_IP, ready=False)
    command = patch_command("service/web", "/spec/publishNotReadyAddresses", False)
    assert explained(publishing, web_pod(), unready).remedy.endswith(command)
    assert "publish" not in explained(WEB, web_pod(), unready).reason
    assert "publish" not in explained(publishing, web_pod(), ODD).reason


@pytest.mark.parametrize(("tier", "is_undone"), [("front", True), ("back", False)])
def test_a_former_selector_returns_if_it_has_the_right_pods(tier: str, is_undone: bool) -> None:
    front = web_pod(labels={"app": "web", "tier": "front"})
    found = explained(with_field(WEB, "spec.selector.tier", tier), front, ODD, writes=[WEB])
    assert found.remedy.startswith("Undo that change") == found.is_new == is_undone


@pytest.mark.parametrize(
    ("age_s", "is_paused", "place", "verbs"),
    [
        (1, False, "old revision in the unfinished", ["status"]),
        (1, True, "old revision in the paused", ["resume"]),
        (0, False, "new revision in the unfinished", ["undo"]),
        (0, True, "new revision in the paused", ["resume", "undo"]),
    ],
)
def test_a_rollout_is_led_to_the_revision_that_works(
    age_s: int, is_paused: bool, place: str, verbs: list[str]
) -> None:
    right, odd = created(owned(web_pod()), START), created(owned(ODD, revision="b"), START - age_s)
    found = explained(WEB, workload(paused=is_paused), right, odd)
    assert found.reason == f"it has the {place} rollout of Deployment web"
    commands = found.remedy.partition(": ")[2].split(" && ")
    assert commands == [f"kubectl rollout {verb} deployment web" for verb in verbs]


@pytest.mark.parametrize(
    ("kind", "command"),
    [
        ("Deployment", "scale deployment admin --replicas=0"),
        ("DaemonSet", "delete daemonset admin"),
    ],
)
def test_a_workload_with_the_same_labels_is_stopped_only_if_it_is_new(
    kind: str, command: str
) -> None:
    source, odd = workload("admin", kind, labels={"app": "web"}), owned(ODD, "admin", kind)
    found = explained(WEB, web_pod(), odd, writes=[source])
    assert found.reason == f"the selector app=web also matches the pods of {kind} admin"
    assert found.remedy.endswith(f"kubectl {command}")
    for old in (
        explained(created(WEB, START - 3), web_pod(), odd, writes=[source]),
        explained(WEB, web_pod(), odd, source, writes=[annotated(source)]),
        explained(WEB, web_pod(), odd, created(source, START)),
    ):
        assert old.remedy.startswith(REPAIR)


def test_a_pod_that_was_meant_to_be_an_endpoint_is_not_excluded() -> None:
    first = created(ODD, START)
    assert explained(WEB, first, created(web_pod(), START + 4)).remedy.startswith(REPAIR)
    assert explained(WEB, first, created(web_pod(), START + 3)).remedy.startswith("Remove")

    files = api_object("ConfigMap", "files", data={"page": "1"})
    version = web_pod(2, ip=ADMIN_IP, spec={"volumes": [{"configMap": {"name": "files"}}]})
    assert explained(WEB, web_pod(), version).remedy.startswith(REPAIR)
    assert explained(WEB, web_pod(), writes=[files, version]).remedy.startswith("Remove")
    writes = [files, version, with_field(files, "data.page", "2")]
    assert explained(WEB, web_pod(), writes=writes).remedy.startswith(REPAIR)


def test_a_narrower_selector_must_fit_the_future_pods_too() -> None:
    front = web_pod(labels={"app": "web", "tier": "front"})
    objects = WEB, front, owned(ODD, "admin"), workload("admin", labels={"app": "web"})
    assert explained(*objects).remedy.startswith("Add tier=front")
    assert explained(*objects, workload(replicas=0)).remedy.startswith(REPAIR)


@pytest.mark.parametrize(
    ("other", "needs_label"),
    [
        (calico_policy("guard"), True),
        (calico_policy("guard", selector="all()"), False),
        (service("web", namespace="test"), False),
        (service("db"), False),
        (service("back", selector={"tier": "back"}), False),
        (policy(namespace="test"), False),
        (policy(app=""), False),
    ],
)
def test_a_label_is_removed_only_if_nothing_else_selects_it(other: Any, needs_label: bool) -> None:
    found = explained(WEB, web_pod(), admin_pod(app="web", tier="back"), other)
    assert found.remedy.startswith(REPAIR if needs_label else "Remove the label app")


def test_files_and_labels_distinguish_applications_with_one_image() -> None:
    def twin(**volume: Any) -> Fields:
        return pod("twin", labels={"app": "web"}, spec={"volumes": [volume]})

    assert is_stranger(twin(configMap={"name": "files"}), [web_pod()])
    assert not is_stranger(owned(twin(projected={}), "twin"), [web_pod(), admin_pod()])
    assert is_stranger(pod("twin"), [web_pod()])
    for labels in ({"app.kubernetes.io/version": "2"}, {"release": "blue"}):
        assert not is_stranger(admin_pod(app="web", **labels), [web_pod()])
