"""Objects of one owner share their equal parts in memory."""

from __future__ import annotations

import copy
import json
from typing import Any

from podwire.emulator.kube.client.shared_parts import MAX_OWNERS, SharedParts


def pod(name: str, owner: str = "rs", token: str = "") -> dict[str, Any]:
    mounts = [{"name": f"token-{token or name}", "mountPath": "/var/run/secrets"}]
    probe = {"httpGet": {"path": "/health", "port": 8080}, "periodSeconds": 10}
    text = json.dumps(
        {
            "metadata": {"name": name, "ownerReferences": [{"uid": owner}], "managedFields": [1]},
            "spec": {
                "containers": [{"name": "c", "volumeMounts": mounts, "readinessProbe": probe}]
            },
            "status": {"podIP": f"10.0.0.{len(name)}"},
        }
    )
    loaded: dict[str, Any] = json.loads(text)
    return loaded


def test_pods_of_one_owner_share_what_is_equal_and_keep_what_is_not() -> None:
    transform = SharedParts()
    wanted = [pod("a"), pod("bb"), pod("a", owner="other")]
    for each in wanted:
        del each["metadata"]["managedFields"]
    given = [pod("a"), pod("bb"), pod("a", owner="other")]
    before = copy.deepcopy(given)
    first, second, other = (transform(each) for each in given)
    assert [first, second, other] == wanted
    assert given == before
    (one,), (two,) = first["spec"]["containers"], second["spec"]["containers"]
    assert one is not two
    assert one["readinessProbe"] is two["readinessProbe"]
    assert other["spec"]["containers"][0]["readinessProbe"] is not one["readinessProbe"]


def test_few_owners_are_remembered() -> None:
    transform = SharedParts()
    first = transform(pod("a", owner="0", token="t"))
    for number in range(1, MAX_OWNERS + 1):
        transform(pod("a", owner=str(number)))
    again = transform(pod("a", owner="0", token="t"))
    assert again == first
    assert again["spec"] is not first["spec"]
