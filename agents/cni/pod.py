"""What network plugins read of a pod."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

from podwire.emulator.kube.client.meta import pod_address_of

if TYPE_CHECKING:
    from collections.abc import Mapping


class PodLike(Protocol):
    """A pod of the kubelet; ``obj`` is its object in the API server."""

    @property
    def obj(self) -> Mapping[str, Any]: ...


def previous_addresses(pod: PodLike) -> list[int]:
    """Return the addresses in a pod's status, which it gets again after a crash of its node."""
    return [ip for version in (4, 6) if (ip := pod_address_of(pod.obj, version)) is not None]
