"""The fresh pods of a lesson's checks: the learner cannot know their names and labels."""

from __future__ import annotations

import asyncio
import string
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.learn.lesson import FRESH_NAMESPACE, FreshPod, PodName
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.resource import NAMESPACES, PODS, SERVICES

if TYPE_CHECKING:
    import random

    from podwire.emulator.kube.client.rest import RestClient

POLL_S: Final = 0.2
# Bounds each stage of the removal when the API server does not respond.
REMOVAL_TIMEOUT_S: Final = 10.0
_CLIENT: Final = {"name": "main", "image": "nicolaka/netshoot", "command": ["sleep", "infinity"]}
_SERVER: Final = {"name": "main", "image": "nginx"}


class Probes:
    """Creates each fresh pod on first use; the caller must call ``aclose``."""

    def __init__(self, api: RestClient, rng: random.Random) -> None:
        self._api = api
        self._rng = rng
        self._creations: dict[PodName, asyncio.Task[None]] = {}
        self._names: dict[str, str] = {}

    def word(self) -> str:
        """Return an unpredictable word that is valid as a name and as a label."""
        return "".join(self._rng.choices(string.ascii_lowercase, k=12))

    async def ready(self, pod: FreshPod | PodName) -> tuple[str, str, str]:
        """Return the namespace, name and address of a pod when it is ready."""
        if isinstance(pod, FreshPod):
            fresh, name = pod, self._names.setdefault(pod.where, self.word())
            pod = (name if fresh.namespace == FRESH_NAMESPACE else fresh.namespace, name)
            if pod not in self._creations:
                self._creations[pod] = asyncio.create_task(self._create(fresh, *pod), name="pod")
            await shielded(self._creations[pod])  # or it could take effect after the removal
        while not is_true(found := await self._api.get(PODS, *pod), "Ready"):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)
        return *pod, found["status"]["podIP"]

    async def _create(self, pod: FreshPod, namespace: str, name: str) -> None:
        if is_fresh := pod.namespace == FRESH_NAMESPACE:
            await self._api.create(NAMESPACES, {"metadata": {"name": namespace}})
        labels, own = {"app": self.word()}, {self.word(): self.word()}
        spec: dict[str, Any] = {"containers": [_SERVER if pod.is_backend else _CLIENT]}
        if pod.like:
            original = await self._api.get(PODS, "default" if is_fresh else namespace, pod.like)
            labels |= original["metadata"].get("labels", {})
            labels.pop("pod-template-hash", None)  # or the ReplicaSet would adopt the copy
            if pod.is_backend:
                spec = {key: original["spec"].get(key, []) for key in ("containers", "volumes")}
        kept = {key: value for key, value in (labels | pod.labels | own).items() if value}
        metadata = {"name": name, "namespace": namespace, "labels": kept}
        if pod.is_backend:
            svc = {"selector": own, "ports": [{"port": 80}], "ipFamilyPolicy": "PreferDualStack"}
            await self._api.create(SERVICES, {"metadata": metadata, "spec": svc})
        await self._api.create(PODS, {"metadata": metadata, "spec": spec | {"nodeName": pod.node}})

    async def aclose(self) -> None:
        """Delete all fresh pods, Services and namespaces, of which some may not exist."""
        objects = [(kind, *pod) for pod in self._creations for kind in (PODS, SERVICES)]
        objects += [(NAMESPACES, "", name) for name in self._names.values()]
        deletions = (self._api.delete(*each, grace_period_s=0) for each in objects)
        for stage in (self._creations.values(), deletions):
            bounded = (asyncio.wait_for(each, REMOVAL_TIMEOUT_S) for each in stage)
            await asyncio.gather(*bounded, return_exceptions=True)
