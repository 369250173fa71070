"""Turns the names that users write into targets, and checks that these exist.

A name alone can be ambiguous.  ``readings`` lists its meanings, and the ``Resolver`` takes the
first that exists in the cluster:

    web                    the machine web, else the pod web
    deployment/web         the pod web in the namespace "deployment", else the Deployment web
    shop/deployment/web    the Deployment web in the namespace shop
    deployment/web#1       the pod that is replica number 1 of that Deployment
    shop/app=web           the selector app=web in the namespace shop, else the label key shop/app
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node_base.core.fault_state import matches
from podwire.emulator.base.commands import advise, suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import abridged, counted
from podwire.emulator.kube.apimachinery import labels
from podwire.emulator.net.faults import MACHINE, POD, SELECTOR, SERVICE, Target

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence

    from podwire.cluster.faults.replica_numbers import ReplicaNumbers
    from podwire.emulator.kube.client.resource import Resource

    ListObjects = Callable[[Resource], Awaitable[Sequence[Mapping[str, Any]]]]
    # The last list of each kind of object.
    Listings = dict[str, Sequence[Mapping[str, Any]]]

MAX_SHOWN: Final = 10
# After this time without a response, the objects of the last list are used.
LIST_TIMEOUT_S: Final = 5.0
# A comma inside "app in (a,b)" does not separate names.
_COMMA: Final = re.compile(r",(?![^(]*\))")
_SELECTOR: Final = re.compile(r"[=!(]")
_TEMPLATE_KINDS: Final = ("deployment", "statefulset", "daemonset", "replicaset", "job")


class UnknownTargetError(UsageError):
    """A name matches no machine, and no object at present."""

    def __init__(self, message: str, name: str = "") -> None:
        super().__init__(message)
        self.name = name


def split_names(text: str) -> list[str]:
    """Split one side of a link; consecutive label requirements form one selector, as in kubectl."""
    names: list[str] = []
    for name in filter(None, map(str.strip, _COMMA.split(text))):
        if names and _SELECTOR.search(name) and _SELECTOR.search(names[-1]):
            names[-1] += f",{name}"
        else:
            names.append(name)
    return names


def readings(name: str, namespace: str) -> list[Target]:
    """Return the targets that a name can mean, the preferred one first; raises UsageError."""
    first, _, rest = name.partition("/")
    text = name if namespace == "default" else f"{namespace}/{name}"
    if _SELECTOR.search(name):
        # The part before a slash is a namespace, or the prefix of a label key.
        in_namespace = rest and re.fullmatch(r"[a-z0-9-]+", first)
        found = [Target(SELECTOR, str(labels.parse(rest)), first, name)] if in_namespace else []
        if not (in_namespace and "/" in _SELECTOR.split(rest)[0]):
            found.append(Target(SELECTOR, str(labels.parse(name)), namespace, text))
        return found
    if not rest:
        return [Target(MACHINE, name), Target(POD, name, namespace)]
    if "/" in rest:
        return [Target(_kind(rest), rest.partition("/")[2], first, name)]
    found = [Target(POD, rest, first)]
    if first in ("node", "nodes", "no"):
        return [*found, Target(MACHINE, rest)]
    try:
        return [*found, Target(_kind(name), rest, namespace, text)]
    except UsageError:
        return found


def _replica_of(target: Target) -> tuple[Target, int] | None:
    """Return the workload and the number in a name such as ``deployment/web#1``, if it is one."""
    name, mark, number = target.name.partition("#")
    if not mark:
        return None
    if target.kind not in _TEMPLATE_KINDS or not number.isdecimal():
        raise UsageError(
            f"{target}: expected a workload and the number of a replica, such as deployment/web#0"
        )
    return Target(target.kind, name, target.namespace), int(number)


def _kind(name: str) -> str:
    # It imports the Kubernetes client, which a command that names only machines does not need.
    from podwire.emulator.kube.client.pod_references import KINDS, kind_called

    resource = kind_called(name)
    return next(word for word, each in KINDS.items() if each is resource)


def available(names: Collection[str]) -> str:
    """Return a short list of names for an error message."""
    return abridged([*names], MAX_SHOWN)


def laptop_hint(name: str) -> str:
    """Return how to start the laptop if this unknown name means it, otherwise ""."""
    start = suggest("exec", "laptop", "--", "true")
    hint = f"; in a cluster of 'podwire up', start the laptop with '{start}'"
    return advise(hint, in_browser="") if name == "laptop" else ""


class Resolver:
    """Looks up names in one cluster; only names that are not machines need the API server."""

    def __init__(self, machines: Collection[str], list_objects: ListObjects) -> None:
        self._machines = machines
        self._list_objects = list_objects
        # A resolver lists each kind only once.
        self._listed: dict[str, Sequence[Mapping[str, Any]]] = {}
        # Names are resolved with these while the API server is unavailable.
        self.remembered: Listings = {}
        self.is_api_down: Callable[[], bool] = lambda: False

    @functools.cached_property
    def replicas(self) -> ReplicaNumbers:
        """The numbers of the workloads' pods; a caller may set those of earlier faults."""
        from podwire.cluster.faults.replica_numbers import ReplicaNumbers

        return ReplicaNumbers()

    async def _readings(self, name: str, namespace: str) -> list[Target]:
        """Return the ``readings`` of a name, or the pod that has a replica's number now."""
        candidates = readings(name, namespace)
        if (replica := _replica_of(candidates[-1])) is None:
            return candidates
        workload, number = replica
        if workload.kind == "statefulset":
            return [Target(POD, f"{workload.name}-{number}", workload.namespace)]
        await self.objects(POD)
        pods = self.replicas.pods_of(workload)
        return [Target(POD, pods[number], workload.namespace)] if number < len(pods) else []

    async def remember_all(self) -> None:
        """List all kinds, as the API server is about to fail."""
        with contextlib.suppress(PodwireError, OSError):
            async with asyncio.timeout(LIST_TIMEOUT_S):
                for kind in (POD, SERVICE, *_TEMPLATE_KINDS):
                    await self.objects(kind)

    async def resolve(self, name: str, namespace: str) -> Target:
        """Return the existing target that a name means; raises UsageError."""
        candidates = readings(name, namespace)
        for target in await self._readings(name, namespace):
            if target.kind == MACHINE:
                if target.name in self._machines:
                    return target
            elif await self.exists(target):
                await self._check(target, name)
                return target
        raise UnknownTargetError(f"link: {await self.unknown(name, candidates)}", name)

    async def resolve_pods(self, name: str, namespace: str) -> Target | None:
        """Return the existing pods that a name means, or None."""
        for target in await self._readings(name, namespace):
            if target.kind != MACHINE and await self.exists(target):
                return target
        return None

    async def pods_of(self, target: Target) -> list[Mapping[str, Any]]:
        """Return the pods that match a target now."""
        service = await self._get(target) if target.kind == SERVICE else None
        selector = None if service is None else service["spec"].get("selector")
        return [pod for pod in await self.objects(POD) if matches(target, pod, lambda _: selector)]

    async def pods_on(self, node: str) -> list[Mapping[str, Any]]:
        """Return the pods that are bound to the Node object with this name."""
        return [pod for pod in await self.objects(POD) if pod["spec"].get("nodeName") == node]

    async def objects(self, kind: str) -> Sequence[Mapping[str, Any]]:
        """Return all objects of a kind; while the API server is down, those seen last."""
        if kind not in self._listed:
            if kind not in self.remembered:
                await self._refresh(kind)
            elif not self.is_api_down():
                with contextlib.suppress(PodwireError, OSError):
                    async with asyncio.timeout(LIST_TIMEOUT_S):
                        await self._refresh(kind)
            self._listed[kind] = self.remembered[kind]
        return self._listed[kind]

    async def _refresh(self, kind: str) -> None:
        from podwire.emulator.kube.client.pod_references import KINDS

        self.remembered[kind] = await self._list_objects(KINDS[kind])
        if kind == POD:
            self.replicas.update(self.remembered[kind])

    async def _get(self, target: Target) -> Mapping[str, Any] | None:
        found = await self.objects(target.kind)
        return next((each for each in found if _key(each) == (target.namespace, target.name)), None)

    async def exists(self, target: Target) -> bool:
        """Return whether the object exists, or the selector matches a pod or a pod template."""
        if target.kind != SELECTOR:
            return await self._get(target) is not None or await self.is_kept_running(target)
        for kind in (POD, *_TEMPLATE_KINDS):
            if any(
                matches(target, _pod_of(each), _no_selector) for each in await self.objects(kind)
            ):
                return True
        return False

    async def is_kept_running(self, target: Target) -> bool:
        """Return whether a controller replaces the target's pods if they are missing."""
        name, _, ordinal = target.name.rpartition("-")
        if target.kind == POD and ordinal.isdecimal():
            target = Target("statefulset", name, target.namespace)
        elif target.kind in ("deployment", "statefulset", "replicaset"):
            ordinal = ""
        else:
            return False
        spec = (await self._get(target) or {}).get("spec") or {}
        start = (spec.get("ordinals") or {}).get("start", 0)
        return int(ordinal or start) in range(start, start + spec.get("replicas", 0))

    async def _check(self, target: Target, name: str) -> None:
        """Reject a target on which a fault would have no effect."""
        found = None if target.kind == SELECTOR else await self._get(target)
        spec = {} if found is None else found["spec"]
        if target.kind == SERVICE and not spec.get("selector"):
            raise UsageError(f"link: {name} has no selector; name its pods or nodes instead")
        for pod in await self.objects(POD):
            if pod["spec"].get("hostNetwork") and matches(target, pod, lambda _: spec["selector"]):
                which = name if target.kind == POD else pod["metadata"]["name"]
                raise UsageError(
                    f"link: pod {which!r} uses its node's network (hostNetwork); name "
                    f"{pod['spec'].get('nodeName') or 'the node'} instead"
                )

    async def unknown(
        self, name: str, candidates: Sequence[Target], programs: Sequence[str] = ()
    ) -> str:
        """Describe a name that does not exist, with a suggestion."""
        target = candidates[-1]
        if replica := _replica_of(target):
            target, number = replica
            if await self.exists(target):
                count = counted(len(await self.pods_of(target)), "pod")
                return f"{target.argument} has no replica #{number} ({count}, numbered from 0)"
        if target.kind == SELECTOR:
            known = [
                _qualified(namespace, f"{key}={value}")
                for pod in await self.objects(POD)
                for namespace, _ in [_key(pod)]
                for key, value in (pod["metadata"].get("labels") or {}).items()
            ]
            return f"no pod matches the selector {name!r}{_suggest(name, known)}"
        if target.kind not in (POD, MACHINE):
            known = await self._names(target.kind)
            hint = _suggest(f"{target.kind}/{target.name}", known) or (
                f" (available: {available(known) or 'none'})"
            )
            return (
                f"{target.kind} {target.name!r} not found in namespace {target.namespace!r}{hint}"
            )
        pods = [_key(pod) for pod in await self.objects(POD)]
        # The pods of a workload have its name as a prefix.
        like = [
            f"{namespace}/{own}"
            for namespace, own in sorted(pods)
            if namespace == target.namespace and own.startswith(f"{target.name}-")
        ]
        groups = [each for kind in (*_TEMPLATE_KINDS, SERVICE) for each in await self._names(kind)]
        same = [each for each in groups if each.endswith(f"/{target.name}")]
        if like:
            hint = f"; did you mean pod {available(like)}{f', or {same[0]}' if same else ''}?"
        else:
            known = [*self._machines, *programs, *(_qualified(*pod) for pod in pods), *groups]
            hint = (
                f"; did you mean {same[0]}?" if same else laptop_hint(name) or _suggest(name, known)
            )
        return f"unknown name {name!r} (available: {available([*self._machines, *programs])}){hint}"

    async def _names(self, kind: str) -> list[str]:
        keys = map(_key, await self.objects(kind))
        return [_qualified(namespace, f"{kind}/{name}") for namespace, name in keys]


def _key(obj: Mapping[str, Any]) -> tuple[str, str]:
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]


def _qualified(namespace: str, name: str) -> str:
    return name if namespace == "default" else f"{namespace}/{name}"


def _pod_of(obj: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a pod, or the metadata of the pods that a workload creates."""
    template = obj["spec"].get("template")
    if template is None:
        return obj
    return {"metadata": {**(template.get("metadata") or {}), "namespace": _key(obj)[0]}}


def _no_selector(service: Target) -> None:
    return None


def _suggest(name: str, known: Iterable[str]) -> str:
    names = sorted({*known})
    close = [each for each in names if each.endswith(f"/{name}")] or get_close_matches(name, names)
    return f"; did you mean {close[0]}?" if close else ""
