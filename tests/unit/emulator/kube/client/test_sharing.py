"""Objects of one owner share their equal parts in memory."""

from __future__ import annotations

import copy
import json
from typing import Any

from podwire.emulator.kube.client.shared_parts import MAX_OWNERS, SharedParts
from tests.support.builders import running_pod


def decoded_pod(name: str, owner: str = "rs", token: str = "") -> Any:
    """Return a pod that shares no value with another, like one from a response."""
    container = {
        "volumeMounts": [{"name": f"token-{token or name}", "mountPath": "/var/run/secrets"}],
        "readinessProbe": {"httpGet": {"path": "/health", "port": 8080}, "periodSeconds": 10},
    }
    obj = running_pod(name, owner=owner, ip=f"10.0.0.{len(name)}", container=container)
    obj["metadata"]["managedFields"] = [1]
    return json.loads(json.dumps(obj))


def test_pods_of_one_owner_share_what_is_equal_and_keep_what_is_not() -> None:
    transform = SharedParts()
    wanted = [decoded_pod("a"), decoded_pod("bb"), decoded_pod("a", owner="other")]
    for each in wanted:
        del each["metadata"]["managedFields"]
    given = [decoded_pod("a"), decoded_pod("bb"), decoded_pod("a", owner="other")]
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
    first = transform(decoded_pod("a", owner="0", token="t"))
    for number in range(1, MAX_OWNERS + 1):
        transform(decoded_pod("a", owner=str(number)))
    again = transform(decoded_pod("a", owner="0", token="t"))
    assert again == first
    assert again["spec"] is not first["spec"]
