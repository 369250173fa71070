"""What a ResourceQuota's status shows of the objects in its namespace."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.resourcequota.core import plan_status
from podwire.agents.controllers.shared.core.actions import Patch
from podwire.emulator.kube.apimachinery.policy.quota import counted_kinds, violation
from tests.support.builders import pod

NOW = 1_700_000_000.0


def quota(**hard: str) -> dict[str, Any]:
    named = {name.replace("_", "."): amount for name, amount in hard.items()}
    return {"metadata": {"name": "q", "namespace": "n"}, "spec": {"hard": named}}


def used(quota: dict[str, Any], *objects: tuple[str, dict[str, Any]]) -> dict[str, str]:
    (patch,) = plan_status(quota, objects, NOW).actions
    assert isinstance(patch, Patch)
    assert patch.subresource == "status"
    found: dict[str, str] = patch.body["status"]["used"]
    return found


def test_pods_count_until_they_terminate_or_their_grace_period_expires() -> None:
    late = {"metadata": {"deletionTimestamp": "2023-11-14T22:13:00Z"}}
    early = {"metadata": {"deletionTimestamp": "2023-11-14T22:13:40Z"}}
    pods = [
        ("pods", pod(cpu="500m", memory="512Mi")),
        ("pods", pod(cpu="1500m", memory="512Mi") | early),
        ("pods", pod(cpu="1", memory="1Gi") | late),
        ("pods", pod(cpu="1", memory="1Gi") | {"status": {"phase": "Succeeded"}}),
    ]
    wanted = quota(pods="9", cpu="4", requests_memory="4Gi")
    assert used(wanted, *pods) == {"pods": "2", "cpu": "2", "requests.memory": "1Gi"}


def test_the_largest_init_container_counts_if_it_needs_more_than_the_others_together() -> None:
    obj = pod(cpu="1", memory="1Gi")
    sidecar = {
        "name": "s",
        "restartPolicy": "Always",
        "resources": {"requests": {"cpu": "200m"}},
    }
    first = {"name": "i", "resources": {"requests": {"cpu": "1100m"}}}
    obj["spec"]["initContainers"] = [sidecar, first]
    assert used(quota(cpu="4"), ("pods", obj)) == {"cpu": "1300m"}
    obj["spec"]["initContainers"] = [first, sidecar]
    assert used(quota(cpu="4"), ("pods", obj)) == {"cpu": "1200m"}


def test_a_status_that_is_right_is_not_written_again() -> None:
    known = quota(pods="1")
    known["status"] = {"hard": {"pods": "1"}, "used": {"pods": "1"}}
    assert plan_status(known, [("pods", pod(cpu="1", memory="1"))], NOW).actions == ()
    known["spec"]["hard"] = {"services": "2"}
    (patch,) = plan_status(known, [], NOW).actions
    assert isinstance(patch, Patch)
    assert patch.body == {
        "status": {
            "hard": {"pods": None, "services": "2"},
            "used": {"pods": None, "services": "0"},
        }
    }


def test_only_kinds_that_a_quota_names_are_counted() -> None:
    kinds = ("pods", "services", "persistentvolumeclaims", "deployments.apps", "secrets")
    assert counted_kinds(quota(limits_cpu="1"), kinds) == ["pods"]
    assert counted_kinds(quota(services_nodeports="1"), kinds) == ["services"]
    assert counted_kinds(quota(requests_storage="1Gi"), kinds) == ["persistentvolumeclaims"]
    named = {"spec": {"hard": {"count/deployments.apps": "1", "secrets": "1"}}}
    assert counted_kinds(named, kinds) == ["deployments.apps", "secrets"]


def test_pod_level_resources_override_the_containers_and_overhead_is_added() -> None:
    sandboxed = pod(cpu="100m", memory="64Mi")
    sandboxed["spec"]["resources"] = {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}
    sandboxed["spec"]["overhead"] = {"cpu": "250m", "memory": "16Mi"}
    limited = quota(cpu="9", memory="1Gi", limits_cpu="9", limits_memory="1Gi")
    expected = {"cpu": "1250m", "memory": "80Mi", "limits.cpu": "2250m", "limits.memory": "0"}
    assert used(limited, ("pods", sandboxed)) == expected
    # Its containers need not have limits of their own.
    assert violation(limited, dict.fromkeys(expected, "0"), "pods", sandboxed, None, NOW) == ""
