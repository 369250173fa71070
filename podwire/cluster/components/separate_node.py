"""Registers a separately started node in its cluster's directory, and runs it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.node.daemon import run_node
from podwire.agents.node.uplink import bind_error
from podwire.agents.node_base.underlay_map import UnderlayEntry
from podwire.cluster.components.node_objects import NodeObjects
from podwire.cluster.components.nodes import node_config, nodes_of
from podwire.cluster.spec.node_addresses import allocate, locate, predecessor, reject_renaming
from podwire.cluster.spec.node_spec import check_node_name
from podwire.cluster.state.credentials import Credentials
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, format_mac, parse_ip
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    import logging
    from collections.abc import Container, Iterator

    from podwire.cluster.spec.node_addresses import KnownNodes, NodeRequest
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.state.node_registry import NodeRegistry
    from podwire.cluster.state.pki import CertificateFiles
    from podwire.emulator.host.role import RoleEnv

# Files that show a node's emulated address: the last that Calico accepted, and its own name's.
_BIRD_CONFIG: Final = ("etc/calico/confd/config/bird.cfg", r"^router id ([\d.]+);")
_HOSTS: Final = ("etc/hosts", r"^(?!127\.)([\d.]+)\t")
MAX_READ_CHARACTERS: Final = 4096


class SeparateNode:
    """A node without a supervisor; the control plane must have written the credentials."""

    def __init__(self, plan: ClusterPlan, request: NodeRequest, registry: NodeRegistry) -> None:
        self._plan = plan
        self._request = request
        self._registry = registry
        self._objects = NodeObjects(plan)
        self._without_kubelet = {each.name for each in plan.spec.machines if not each.has_kubelet}
        self._replaces_deleted = False

    async def register(self, log: logging.Logger) -> NodePlan:
        """Allocate and store the node's addresses; on UsageError, the stored ones are unchanged."""
        plan, name = self._plan, self._request.name
        planned = {each.name for each in plan.spec.machines}
        is_new = name not in planned and name not in self._registry.read()
        former = predecessor(plan.spec, self._request, self._registry.read())
        if is_new or former is not None:
            await self._objects.read()
        async with self._registry.registering(name) as stored:
            known = stored.recovering(self._traces(stored.stored)) if is_new else stored
            if self._objects.nodes is not None:
                known = known.with_existing({*self._objects.nodes, *self._without_kubelet})
            node = allocate(plan, self._request, known)
            if former is not None:
                reject_renaming(name, former, self._objects.nodes or ())
                self._replaces_deleted = former in known.deleted
            _check_ports(node)
            self._registry.write(known.with_node(node))
        _log_changes(node, known, log)
        return node

    async def run(
        self, node: NodePlan, certificate: CertificateFiles, shows: frozenset[str], env: RoleEnv
    ) -> None:
        """Run the registered node until cancelled; ``shows`` are the values of ``--show``."""
        # For pod networks that read only ``config.nodes``.
        hosts = {name: each.host for name, each in self._registry.latest().items()}
        nodes = {
            each.spec.name: replace(each, host=hosts.get(each.spec.name) or each.host)
            for each in (*self._plan.nodes, node)
        }
        plan = replace(self._plan, nodes=tuple(nodes.values()))
        config = replace(
            node_config(plan, node, Credentials.read(plan.pki), nodes_of(plan)),
            kubelet_cert=certificate.cert,
            kubelet_key=certificate.key,
            has_local_peers=False,
            # Calico may not have released the deleted node's address yet.
            joins_later=self._replaces_deleted,
            shows=shows | {"protocol"},
            find_nodes=functools.partial(self.find, kubelets=True),
            find_machines=functools.partial(self.find, kubelets=False),
        )
        async with asyncio.TaskGroup() as group:
            # The other networks find the nodes of other hosts in etcd.
            if plan.spec.network.discovers_nodes:
                group.create_task(self._objects.follow(), name="node.objects")
            await run_node(config, env)

    def find(self, *, kubelets: bool) -> tuple[UnderlayEntry, ...]:
        """Return the other nodes, or the machines without a kubelet; see ``NodeConfig``."""
        return tuple(
            UnderlayEntry(
                name,
                format_ip(each.ip),
                format_mac(mac_of(each.ip)),
                each.host,
                each.vxlan_port,
                each.carrier_port,
                self._plan.spec.network.ports.bgp,
                format_ip(each.ip6) if each.ip6 else "",
            )
            for name, each in locate(self._registry.latest(), self._objects.nodes or {}).items()
            if name != self._request.name and (name not in self._without_kubelet) == kubelets
        )

    def _traces(self, stored: Container[str]) -> Iterator[tuple[str, int]]:
        """Yield the names and emulated addresses of unstored nodes, the most reliable first."""
        yield from self._on_disks(stored, *_BIRD_CONFIG)
        yield from ((name, each.ip) for name, each in (self._objects.nodes or {}).items())
        yield from self._on_disks(stored, *_HOSTS)

    def _on_disks(
        self, stored: Container[str], path: str, pattern: str
    ) -> Iterator[tuple[str, int]]:
        for root in sorted((self._plan.directory / "nodes").iterdir()):
            if root.name in stored:
                continue
            with contextlib.suppress(OSError, ValueError, UsageError), open(root / path) as file:
                check_node_name(root.name, "name")
                if found := re.search(pattern, file.read(MAX_READ_CHARACTERS), re.MULTILINE):
                    yield root.name, parse_ip(found[1])


def _check_ports(node: NodePlan) -> None:
    """Raise UsageError if the node cannot use its host address, before others look for it there."""
    try:
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind((node.host, node.carrier_port))
    except OSError as error:
        raise bind_error(error, node.host, node.vxlan_port, node.carrier_port) from None


def _log_changes(node: NodePlan, known: KnownNodes, log: logging.Logger) -> None:
    name, ip = node.spec.name, format_ip(node.spec.ip)
    last = known.stored.get(name)
    if last is not None and last.ip != node.spec.ip:
        log.warning("this node's address is now %s; it was %s", ip, format_ip(last.ip))
    elif last is not None and last.host != node.host:
        log.info("keeping the address %s at the host address %s", ip, node.host)
    for other, each in known.stored.items():
        if each.ip == node.spec.ip and other != name and other not in known.deleted:
            log.warning(
                "%s was the address of the stopped node %s; if that will not return, run "
                "'kubectl delete node %s'",
                ip,
                other,
                other,
            )
