"""Keeps the cluster as its Installation describes it, and reports the state (shell).

A cluster may start with a supplied IPPool and a supplied DaemonSet calico-node, which a real
operator would not find.  The Installation's own pools and workloads replace them, but only if the
user has not changed them.  The deletion of an Installation or APIServer needs no work here: the
garbage collector removes what it owns, and IPPools remain.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.operator.core import status
from podwire.agents.calico.operator.core.installation import completed, node_settings
from podwire.agents.calico.operator.core.kinds import (
    API_SERVERS,
    DEFAULT,
    INSTALLATIONS,
    POOLS,
    STATUSES,
    STORED_POOLS,
)
from podwire.agents.calico.operator.core.pools import pool_changes
from podwire.agents.calico.operator.core.workloads import (
    check_manifest,
    permissions,
    restored,
    workloads,
)
from podwire.agents.calico.resources.supplied_pools import is_supplied
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.addon_kinds import OPERATOR_NAMESPACE
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.meta import is_deleting, owner_reference, uid_of
from podwire.emulator.kube.client.resource import (
    CONFIGMAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    NAMESPACES,
    PODS,
    SERVICEACCOUNTS,
)

if TYPE_CHECKING:
    import logging
    from collections.abc import Mapping, Sequence

    from podwire.agents.calico.operator.core.installation import NodeSettings
    from podwire.agents.calico.operator.core.status import State
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.addr import Prefix

_WATCHED: Final = (
    *(INSTALLATIONS, API_SERVERS, STATUSES, STORED_POOLS),
    *(NAMESPACES, SERVICEACCOUNTS, CONFIGMAPS, DAEMONSETS, DEPLOYMENTS, PODS),
)
_BUILT_IN_API: Final = status.ALL_AVAILABLE._replace(
    message="projectcalico.org/v3 is built in, and needs no pods"
)
# Only the operator's namespace is watched, so a manifest's DaemonSet is polled until it is gone.
RETRY_S: Final = 5.0


class Reconciler:
    """``system`` describes calico-node, which needs ``rules``; ``ranges`` are the pod ranges."""

    def __init__(
        self,
        client: RestClient,
        system: SystemPod,
        rules: Sequence[Mapping[str, Any]],
        ranges: Sequence[Prefix],
        clock: Clock,
        log: logging.Logger,
    ) -> None:
        self._client = client
        self._system = system
        self._rules = rules
        self._ranges = ranges
        self._clock = clock
        self._log = log
        self._controller = Controller("tigera-operator", self._reconcile, log=log)
        self._informers = SharedInformers(client, log)
        self._listers = {}
        for kind in _WATCHED:
            namespace = OPERATOR_NAMESPACE if kind.namespaced else ""
            informer = self._informers.informer(kind, namespace=namespace)
            informer.add_handler(lambda *_: self._controller.queue.add(DEFAULT))
            self._listers[kind] = informer.lister
        # What was last written, and the version that it got, by kind and name.  While both are the
        # same, there is neither a new setting nor an edit to undo.
        self._written: dict[tuple[Resource, str], tuple[Object, object]] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informers.run(), name="operator.informers")
            await self._informers.wait_synced()
            await self._controller.run()

    async def _reconcile(self, name: str) -> float | None:
        """Write an Installation's pools, workloads and status; return the seconds until a retry."""
        # The APIServer resource has no pods to wait for, and does not depend on the Installation.
        api_server = self._listers[API_SERVERS].get("", name)
        if api_server is not None and not is_deleting(api_server):
            await self._report("apiserver", _BUILT_IN_API, API_SERVERS, api_server)
            await self._set_status(API_SERVERS, api_server, _BUILT_IN_API, {"state": "Ready"})
        installation = self._listers[INSTALLATIONS].get("", name)
        if installation is None or is_deleting(installation):
            return None

        stored = self._listers[STORED_POOLS].list()
        # A supplied pool gives way to the Installation's: it sets no defaults and starts no pods.
        present = [each for each in stored if not is_supplied(each)]
        manifest = await self._manifest_daemon_set()
        try:
            check_manifest(manifest)
            spec = completed(installation, present, self._ranges)
            settings = node_settings(spec)
        except UsageError as error:
            # What runs stays as it is, and so does the status apart from its conditions.
            pools_state = state = status.invalid(error)
            fields = {k: v for k, v in installation.get("status", {}).items() if k != "conditions"}
        else:
            if spec != installation.get("spec"):
                updated = {**installation, "spec": spec}
                installation = await self._client.update(INSTALLATIONS, updated)
            pools = spec["calicoNetwork"]["ipPools"]
            pools_state = await self._write_pools(pools, stored)
            # The pods wait for an enabled pool.  One that was just created is not in ``present``,
            # but its watch event causes another pass.
            if any(not dig(each, "spec", "disabled") for each in present):
                state = await self._write_workloads(installation, settings, manifest)
            else:
                state = status.without_pools(are_coming=bool(pools), pools=pools_state)
            fields = status.installation_fields(spec, settings.mtu)
        await self._report("ippools", pools_state, INSTALLATIONS, installation)
        await self._report("calico", state, INSTALLATIONS, installation)
        await self._set_status(INSTALLATIONS, installation, state, fields)
        return RETRY_S if manifest else None

    async def _manifest_daemon_set(self) -> Object | None:
        """Return the DaemonSet calico-node in the namespace of calico.yaml, if it exists."""
        try:
            return await self._client.get(DAEMONSETS, self._system.namespace, self._system.name)
        except ApiError as error:
            if not error.is_not_found:
                raise
        return None

    async def _write_pools(self, pools: Sequence[Object], stored: Sequence[Object]) -> State:
        """Make the IPPools match the Installation's ``pools``; a rejection becomes the state."""
        try:
            changes = pool_changes(pools, stored)
            for name in changes.replaced:
                await self._client.delete(POOLS, "", name)
            for each in changes.created:
                await self._client.create(POOLS, each)
            for each in changes.patched:
                await self._client.patch(POOLS, "", name_of(each), each)
            for name in changes.deleted:
                await self._client.delete(POOLS, "", name)
        except UsageError as error:
            return status.invalid(error)
        except ApiError as error:
            if error.status not in (HTTPStatus.UNPROCESSABLE_ENTITY, HTTPStatus.BAD_REQUEST):
                raise
            return status.invalid(error)
        return status.ALL_AVAILABLE

    async def _write_workloads(
        self, installation: Object, settings: NodeSettings, supplied: Object | None
    ) -> State:
        """Replace the ``supplied`` DaemonSet with the operator's workloads; return their state."""
        if supplied is not None:
            place = namespace_of(supplied), name_of(supplied)
            await self._client.delete(DAEMONSETS, *place, uid=uid_of(supplied))
        daemon_set = self._listers[DAEMONSETS].get(OPERATOR_NAMESPACE, self._system.name)
        if daemon_set is None:
            await self._grant_permissions()
        nodes = dig(daemon_set, "status", "desiredNumberScheduled") or 0
        objects = workloads(installation, settings, self._system, nodes)
        written = [(kind, await self._write(kind, wanted)) for kind, wanted in objects]
        running = (each for kind, each in written if kind in (DAEMONSETS, DEPLOYMENTS))
        return status.state_of(running, self._listers[PODS].list())

    async def _grant_permissions(self) -> None:
        """Create the role and the binding of calico-node, which deleting calico.yaml removes.

        A cluster starts with both, so a denial need not matter.
        """
        for kind, wanted in permissions(self._system, self._rules):
            try:
                await self._client.create(kind, wanted)
            except ApiError as error:
                if error.status == HTTPStatus.FORBIDDEN:
                    self._log.debug("cannot create %s %s: %s", kind.kind, name_of(wanted), error)
                elif not error.is_already_exists:
                    raise

    async def _write(self, kind: Resource, wanted: Object) -> Object:
        """Create an object, or undo its edits, and return it as it is stored."""
        key = kind, name_of(wanted)
        found = self._listers[kind].get(namespace_of(wanted), name_of(wanted))
        if found is None:
            found = await self._client.create(kind, wanted)
        elif self._written.get(key) != (wanted, _version(found)):
            found = await self._client.update(kind, restored(found, wanted))
        self._written[key] = wanted, _version(found)
        return found

    async def _report(self, name: str, state: State, kind: Resource, owner: Object) -> None:
        """Write the TigeraStatus of a part of the resource ``owner``."""
        found = self._listers[STATUSES].get("", name)
        if found is None:
            metadata = {"name": name, "ownerReferences": [owner_reference(owner, kind)]}
            new = {"apiVersion": STATUSES.api_version, "kind": STATUSES.kind, "metadata": metadata}
            found = await self._client.create(STATUSES, {**new, "spec": {}})
        generation = owner["metadata"]["generation"]
        wanted = {"conditions": status.conditions(state, found, generation, self._clock.time())}
        if wanted != found.get("status"):
            await self._client.update(STATUSES, {**found, "status": wanted}, subresource="status")
            self._log.info("%s is %s: %s", name, state.condition, state.message)

    async def _set_status(self, kind: Resource, obj: Object, state: State, fields: Object) -> None:
        generation, now = obj["metadata"]["generation"], self._clock.time()
        wanted = {**fields, "conditions": status.conditions(state, obj, generation, now, "Ready")}
        if wanted != obj.get("status"):
            await self._client.update(kind, {**obj, "status": wanted}, subresource="status")


def _version(obj: Object) -> object:
    """Return a value that changes with an object, but if possible not with its status."""
    metadata = obj["metadata"]
    return metadata["uid"], metadata.get("generation") or metadata["resourceVersion"]
