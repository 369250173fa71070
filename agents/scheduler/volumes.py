"""Waits for the volumes of assumed pods, as the PreBind step of the VolumeBinding plugin does."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.scheduler.core.claims import Assumptions, binding_progress
from podwire.agents.scheduler.core.static_volumes import match_volumes
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import annotations_of, key_of
from podwire.emulator.kube.client.placement import SELECTED_NODE
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from podwire.emulator.kube.client.volume_matching import claim_ref, is_reserved_for

if TYPE_CHECKING:
    from podwire.agents.scheduler.core.claims import PodClaims, Storage
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.client.store import Lister

# Upstream's bindTimeoutSeconds: how long a pod may occupy a node without its volumes.
BIND_TIMEOUT_S: Final = 600.0


class _Reservation(NamedTuple):
    node: str
    # Both by claim key; only claims that take an existing volume are in ``volumes``.
    claims: dict[str, Object]
    volumes: dict[str, Object]
    changed: asyncio.Event


class VolumeBinder:
    """The claims that are being provisioned, by the uids of the pods that wait for them."""

    def __init__(self, client: RestClient, storage: Storage, nodes: Lister) -> None:
        self._client = client
        self._storage = storage
        self._nodes = nodes
        self._reservations: dict[str, _Reservation] = {}

    def reserve(self, uid: str, node: str, claims: PodClaims) -> None:
        """Assume that a pod's claims get their volumes on a node; call ``bind`` next."""
        by_key = {key_of(claim): claim for claim in claims.waiting}
        volumes = match_volumes(claims.static, self._nodes.get("", node) or {}) or {}
        self._reservations[uid] = _Reservation(node, by_key, volumes, asyncio.Event())

    def cancel(self, uid: str) -> None:
        """Stop waiting on behalf of a pod that no longer needs a node."""
        if (reservation := self._reservations.pop(uid, None)) is not None:
            reservation.changed.set()

    def assumptions(self) -> Assumptions:
        """Return the nodes and volumes that are reserved."""
        found = Assumptions({}, {})
        for each in self._reservations.values():
            found.nodes.update((key, each.node) for key in each.claims if key not in each.volumes)
            found.volumes.update((name_of(volume), key) for key, volume in each.volumes.items())
        return found

    def recheck(self, claim_key: str = "") -> None:
        """Wake the pods that wait for a claim; without a key, all of them."""
        for reservation in self._reservations.values():
            if not claim_key or claim_key in reservation.claims:
                reservation.changed.set()

    async def bind(self, uid: str) -> str:
        """Request the reserved volumes and wait until they are bound; return the error, or ""."""
        try:
            async with asyncio.timeout(BIND_TIMEOUT_S):
                return await self._bind(uid)
        except TimeoutError:
            return "context deadline exceeded"
        except (ApiError, ApiUnreachableError) as error:
            return str(error)
        finally:
            self._reservations.pop(uid, None)

    async def _bind(self, uid: str) -> str:
        if (reservation := self._reservations.get(uid)) is not None:
            name, claims, volumes, changed = reservation
            reserved = {key: await self._take(each, claims[key]) for key, each in volumes.items()}
            written = [
                claim if key in volumes else await self._select_node(claim, name)
                for key, claim in claims.items()
            ]
            while uid in self._reservations:
                changed.clear()
                if (node := self._nodes.get("", name)) is None:
                    return f'node "{name}" not found'
                progress = binding_progress(written, reserved, node, self._storage)
                if progress.bound or progress.error:
                    return progress.error
                await changed.wait()
        return "pod does not exist any more"

    async def _select_node(self, claim: Object, node: str) -> Object:
        if annotations_of(claim).get(SELECTED_NODE) == node:
            return claim
        body = {"metadata": {"annotations": {SELECTED_NODE: node}}}
        return await self._client.patch(
            PERSISTENTVOLUMECLAIMS, namespace_of(claim), name_of(claim), body
        )

    async def _take(self, volume: Object, claim: Object) -> Object:
        """Reserve an existing volume for a claim; the volume controller completes the binding."""
        if is_reserved_for(volume, claim):
            return volume
        meta = {"resourceVersion": volume["metadata"]["resourceVersion"]}
        body = {"metadata": meta, "spec": {"claimRef": claim_ref(claim)}}
        return await self._client.patch(PERSISTENTVOLUMES, "", name_of(volume), body)
