"""Enforces NetworkPolicies on a node; ``core/policies.py`` has the rules.

Pods and namespaces are watched only once there is a policy, because they cost every node memory.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.networkpolicy.core.policies import Pod, Rules, compile_policies
from podwire.agents.networkpolicy.core.policy_table import PolicyTable
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.memo import Memo
from podwire.emulator.base.notices import API_SERVER
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.meta import key_of, labels_of, pod_ips
from podwire.emulator.kube.client.resource import NAMESPACES, NETWORKPOLICIES, PODS
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.networkpolicy.core.policies import Layout
    from podwire.emulator.host.control.wants import WantedChain
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.stack.netns import NetNs


# The changes within this time are applied together.
COLLECT_S: Final = 0.02
# How often to check whether another program has put rules before ours.
CHECK_S: Final = 10.0
# How long the first pods of a node wait for the policies, before the kubelet has to retry.
KNOWN_S: Final = 5.0


class PolicyKeeper:
    """Programs the policies of one node into its kernel."""

    def __init__(
        self,
        linux: NetNs,
        layout: Layout,
        node_name: str,
        env: RoleEnv,
        versions: Sequence[int] = (4,),
    ) -> None:
        """``linux`` is the node's root namespace, ``versions`` are the IP versions of pods."""
        self._tables = [PolicyTable(linux, layout.of(version)) for version in versions]
        self._memos = {version: Memo() for version in versions}
        self._layout = layout
        self._node_name = node_name
        self._env = env
        self._changed = asyncio.Event()
        self._is_known = asyncio.Event()
        self._informers: SharedInformers | None = None
        # From the end of one run until the next has synced, the kernel keeps the last rules.
        self._is_stale = False
        # This node's pods and their addresses, which the API server learns later.
        self._own: dict[str, tuple[tuple[str, ...], Mapping[str, Any]]] = {}

    async def add_pod(self, pod: Mapping[str, Any], ip: str) -> None:
        """Add a pod of this node with its new address; its policies apply when this returns."""
        await self.until_known(pod)
        self.protect(pod, ip)

    def expect_none(self) -> None:
        """Let pods start immediately, because the cluster has no API server."""
        self._is_known.set()

    async def until_known(self, pod: Mapping[str, Any]) -> None:
        """Wait for the first list of policies; raise PodwireError after KNOWN_S.

        If a fault has stopped this program, the pod starts without policies instead.
        """
        if await wait_for_event(self._is_known, KNOWN_S):
            return
        program = self._layout.program
        if self._env.gate.is_healthy:
            raise PodwireError(
                f"{program} has not yet read the NetworkPolicies from the API server"
            )
        self._env.log.warning("%s: %s starts before the policies are synced", program, key_of(pod))

    def protect(self, pod: Mapping[str, Any], *ips: str) -> None:
        """Apply the known policies to a new pod of this node."""
        self._own[key_of(pod)] = (ips, pod)
        if self._env.gate.is_healthy:
            self._apply()
        else:
            self._changed.set()

    def delete_pod(self, ip: str) -> None:
        """Forget the pod of this node that has lost an address."""
        for key, (ips, _) in list(self._own.items()):
            if ip in ips:
                del self._own[key]
        self._changed.set()

    def rewrite(self) -> None:
        """Write all rules and sets again soon, which others may have changed."""
        for table in self._tables:
            table.invalidate()
        self._changed.set()

    def chains(self) -> list[WantedChain]:
        """Return the chains that it has written, for ``podwire diagnose``."""
        chains = []
        for table in self._tables:
            chains += table.chains()
        return chains

    async def run(self, kubeconfig: KubeConfig, servers: ServerNetwork | None = None) -> None:
        """Watch the API server, over ``servers``, until cancelled.

        While the server is unavailable, the last rules stay in the kernel.
        """
        self._apply()
        async with RestClient(
            kubeconfig,
            rng=self._env.rng,
            user_agent=self._layout.program,
            notices=self._env.server(API_SERVER),
            network=servers,
        ) as client:
            self._informers = SharedInformers(client, self._env.log)
            self._informers.informer(NETWORKPOLICIES).add_handler(self._object_changed)
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._informers.run(), name="networkpolicy.informers")
                    group.create_task(self._sync(self._informers), name="networkpolicy.sync")
            finally:
                self._is_stale = True
                for table in self._tables:
                    table.invalidate()

    def _object_changed(self, event: str, old: object, new: object) -> None:
        self._changed.set()

    async def _sync(self, informers: SharedInformers) -> None:
        """Apply the policies after each change, and periodically."""
        policies = informers.informer(NETWORKPOLICIES)
        watches_pods = False
        while True:
            await self._env.gate.before_sync()
            await informers.wait_synced()
            self._changed.clear()
            if policies.lister.list() and not watches_pods:
                watches_pods = True
                for resource in (PODS, NAMESPACES):
                    informers.informer(resource).add_handler(self._object_changed)
                continue
            self._is_stale = False
            self._apply()
            self._is_known.set()
            await asyncio.sleep(COLLECT_S)
            if self._needs_rules():
                await wait_for_event(self._changed, CHECK_S)
            else:
                await self._changed.wait()

    # -- the kernel --------------------------------------------------------------------------------

    def _apply(self) -> None:
        if self._is_stale:
            return
        for table in self._tables:
            try:
                if self._needs_rules():
                    table.apply(self._compile(table.layout))
                else:
                    table.remove()
            except PodwireError as error:
                self._env.log.error("%s: %s", self._layout.program, error)

    def _policies(self) -> Sequence[Mapping[str, Any]]:
        if self._informers is None:
            return ()
        return self._informers.informer(NETWORKPOLICIES).lister.list()

    def _needs_rules(self) -> bool:
        return not self._layout.is_on_demand or bool(self._policies())

    def _compile(self, layout: Layout) -> Rules:
        policies = self._policies()
        if self._informers is None or not policies:
            return compile_policies(layout, (), (), {})
        namespaces = {}
        for namespace in self._informers.informer(NAMESPACES).lister.list():
            namespaces[namespace["metadata"]["name"]] = labels_of(namespace)
        objects = {key: obj for key, (_, obj) in self._own.items()}
        for listed in self._informers.informer(PODS).lister.list():
            objects[key_of(listed)] = listed
        pods = []
        for obj in objects.values():
            if (pod := self._pod(obj, layout.version)) is not None:
                pods.append(pod)
        return compile_policies(layout, policies, pods, namespaces, self._memos[layout.version])

    def _pod(self, obj: Mapping[str, Any], version: int) -> Pod | None:
        """Convert a Pod object; return None unless it has a pod address of this IP version."""
        meta, spec, status = obj["metadata"], obj["spec"], obj.get("status") or {}
        ip = self._address(obj, version)
        if not ip or spec.get("hostNetwork") or status.get("phase") in ("Succeeded", "Failed"):
            return None
        is_local = spec.get("nodeName") == self._node_name
        labels = meta.get("labels") or {}
        return Pod(meta["namespace"], meta["name"], ip, is_local, labels, _named_ports(spec))

    def _address(self, obj: Mapping[str, Any], version: int) -> str:
        """Return a pod's address of an IP version, or ""."""
        own = self._own.get(key_of(obj))
        ips = own[0] if own is not None else pod_ips(obj)
        for ip in ips:
            if (":" in ip) == (version == 6):
                return ip
        return ""


def _named_ports(spec: Mapping[str, Any]) -> dict[str, tuple[str, int]]:
    """Return the protocol and the number of each named port of a pod; the first one counts."""
    ports: dict[str, tuple[str, int]] = {}
    for port in container_ports(spec):
        if port.get("name"):
            protocol = (port.get("protocol") or "TCP").lower()
            ports.setdefault(port["name"], (protocol, int(port["containerPort"])))
    return ports
