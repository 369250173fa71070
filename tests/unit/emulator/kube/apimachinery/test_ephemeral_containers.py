"""pods/ephemeralcontainers: what kubectl debug may add to a pod."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND
from podwire.emulator.kube.apimachinery.lifecycle import prepare_update
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.support.builders import running_pod

DEBUGGER = {"name": "d", "image": "busybox", "targetContainerName": "main"}


def add(*ephemeral: dict[str, Any], to: dict[str, Any] | None = None, **spec: Any) -> Any:
    return prepare_update(
        KIND,
        running_pod("a", ephemeralContainers=[dict(each) for each in ephemeral], **spec),
        to or running_pod("a"),
        subresource="ephemeralcontainers",
    )


def test_only_ephemeral_containers_change() -> None:
    out = add(DEBUGGER, containers=[{"name": "other", "image": "x"}])
    assert [each["name"] for each in out["spec"]["containers"]] == ["main"]
    (added,) = out["spec"]["ephemeralContainers"]
    assert added["terminationMessagePath"] == "/dev/termination-log"
    assert added["imagePullPolicy"] == "Always"
    again = add(added, {"name": "e", "image": "busybox:1"}, to=out)
    assert [each["name"] for each in again["spec"]["ephemeralContainers"]] == ["d", "e"]


@pytest.mark.parametrize(
    ("container", "text"),
    [
        (
            {"name": "main", "image": "x"},
            'spec.ephemeralContainers[0].name: Duplicate value: "main"',
        ),
        ({"name": "d"}, "spec.ephemeralContainers[0].image: Required value"),
        (
            {**DEBUGGER, "targetContainerName": "no"},
            'spec.ephemeralContainers[0].targetContainerName: Not found: "no"',
        ),
        (
            {**DEBUGGER, "ports": [{"containerPort": 80}]},
            "spec.ephemeralContainers[0].ports: Forbidden: "
            "cannot be set for an Ephemeral Container",
        ),
    ],
)
def test_an_invalid_ephemeral_container_is_rejected(container: dict[str, Any], text: str) -> None:
    with pytest.raises(StatusError) as error:
        add(container)
    assert error.value.code == 422
    assert str(error.value) == f'Pod "a" is invalid: {text}'


def test_existing_containers_cannot_be_removed_or_changed() -> None:
    before = add(DEBUGGER)
    for wanted, what in (((), "removed"), (({**DEBUGGER, "image": "x"},), "changed")):
        with pytest.raises(StatusError, match=f'containers "d" may not be {what}'):
            add(*wanted, to=before)


def test_the_target_is_any_container_that_is_not_ephemeral() -> None:
    pod = running_pod("a", initContainers=[{"name": "init", "image": "busybox"}])
    out = add(DEBUGGER | {"targetContainerName": "init"}, to=pod)
    assert out["spec"]["ephemeralContainers"][0]["targetContainerName"] == "init"
    with pytest.raises(StatusError, match='targetContainerName: Not found: "d"'):
        add(DEBUGGER, DEBUGGER | {"name": "e", "targetContainerName": "d"})
