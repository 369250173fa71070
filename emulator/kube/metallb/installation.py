"""Recognizes an installation of MetalLB, and the nodes on which its speaker pods run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.flags import has_switch
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object

IGNORE_EXCLUSION: Final = "ignore-exclude-lb"
# Images with other names cannot be pulled, or get a stand-in, so they replace nothing.
_SPEAKER: Final = "quay.io/metallb/speaker"
_CONTROLLER: Final = "quay.io/metallb/controller"
_POD_SPEC: Final = ("spec", "template", "spec")


class Installation(NamedTuple):
    """``daemon_set`` is "" if only the controller is installed.

    ``speakers`` are the nodes with a running speaker, each with whether it ignores the label that
    excludes nodes.
    """

    namespace: str
    daemon_set: str
    speakers: Mapping[str, bool]


def find_installation(workloads: Iterable[Object], pods: Iterable[Object]) -> Installation | None:
    """Return the installation among DaemonSets and Deployments, or None for the built-in MetalLB.

    A speaker pod with other images, such as FRR's, cannot start, so it replaces nothing.
    """
    parts = [each for each in workloads if is_part(each)]
    own = [each for each in parts if _container(dig(each, *_POD_SPEC), _SPEAKER)]
    specs = (dig(each, *_POD_SPEC) for each in own)
    containers = (x for spec in specs for x in spec.get("initContainers") or ())
    if not parts or not all(_has_image(each, _SPEAKER) for each in containers):
        return None
    speakers = dict(filter(None, map(running_speaker, pods)))
    return Installation(namespace_of((own or parts)[0]), name_of(own[0]) if own else "", speakers)


def is_part(workload: Object) -> bool:
    """Return whether a DaemonSet or Deployment runs MetalLB's speaker or controller."""
    spec = dig(workload, *_POD_SPEC) or {}
    return any(_container(spec, image) for image in (_SPEAKER, _CONTROLLER))


def uses_frr(workload: Object) -> bool:
    """Return whether a Deployment runs MetalLB's controller in one of the FRR modes."""
    env = (_container(dig(workload, *_POD_SPEC) or {}, _CONTROLLER) or {}).get("env") or ()
    return any(x["name"] == "METALLB_BGP_TYPE" and x.get("value", "")[:3] == "frr" for x in env)


def running_speaker(pod: Object) -> tuple[str, bool] | None:
    """Return an item of ``Installation.speakers``, or None if the pod is no running speaker."""
    spec = pod["spec"]
    if not spec.get("hostNetwork") or is_deleting(pod) or not (own := _container(spec, _SPEAKER)):
        return None
    statuses = dig(pod, "status", "containerStatuses") or ()
    if not any(x["name"] == own["name"] and "running" in (x.get("state") or ()) for x in statuses):
        return None
    argv = [*(own.get("command") or ()), *(own.get("args") or ())]
    return spec["nodeName"], has_switch(argv, IGNORE_EXCLUSION)


def _container(spec: Object, image: str) -> Object | None:
    return next((each for each in spec.get("containers") or () if _has_image(each, image)), None)


def _has_image(container: Object, image: str) -> bool:
    return f"{container.get('image', '')}:".startswith((f"{image}:", f"{image}@"))
