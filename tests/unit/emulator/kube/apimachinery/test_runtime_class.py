"""A RuntimeClass adds its node selector to a pod's, and may not contradict it."""

from __future__ import annotations

import random
from typing import Any, cast

import pytest

from podwire.emulator.kube.apimachinery.kinds.core.podadmission import RUNTIME_CLASS, admit_pod
from podwire.emulator.kube.apimachinery.status import StatusError


class _Lister:
    """A cluster with one RuntimeClass, for the nodes of the pool ``secure``."""

    def __call__(self, kind: object, namespace: str, name: str) -> dict[str, Any] | None:
        scheduling = {"nodeSelector": {"pool": "secure"}}
        return {"scheduling": scheduling} if kind == RUNTIME_CLASS else None

    def all(self, kind: object) -> list[dict[str, Any]]:
        return []


def admitted_selector(**selector: str) -> Any:
    spec = {"runtimeClassName": "sandbox", "nodeSelector": selector}
    admit_pod({"metadata": {"name": "web"}, "spec": spec}, cast("Any", _Lister()), random.Random(1))
    return spec["nodeSelector"]


def test_the_selectors_are_merged_unless_they_conflict() -> None:
    assert admitted_selector(disk="ssd") == {"disk": "ssd", "pool": "secure"}
    assert admitted_selector(pool="secure") == {"pool": "secure"}
    with pytest.raises(StatusError, match=r"conflict: .*\[pool\] = secure; .*\[pool\] = shared"):
        admitted_selector(pool="shared")
