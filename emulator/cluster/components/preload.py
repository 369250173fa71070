"""Loads in the zygote what all nodes need, so that the forked nodes share its memory."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import ssl
from collections.abc import Coroutine, Mapping
from dataclasses import replace
from types import FunctionType, NoneType
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.api.server import server_context
from podwire.agents.kubelet.container import Container
from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
from podwire.agents.kubeproxy.iptables import first_rules
from podwire.emulator.base.cpython.code_layout import FEW_NODES, move_code_together
from podwire.emulator.base.cpython.immortal import HAS_IMMORTALS, make_all_immortal
from podwire.emulator.base.cpython.memory import fill_gaps, fill_pools
from podwire.emulator.base.cpython.profile_file import OrderFile
from podwire.emulator.base.cpython.profile_recorder import OrderRecorder
from podwire.emulator.base.tls.buffers import warm_up_handshakes
from podwire.emulator.cluster.components.control_plane_role import kubeconfig
from podwire.emulator.cluster.components.roles import is_crowd, roles_of
from podwire.emulator.cluster.state.credentials import NODE, Credentials
from podwire.emulator.net.stack.netfilter.iptables.restore import learn_rules
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.etcd.core.http2 import huffman

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from podwire.agents.pod_network import Network
    from podwire.emulator.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.addr import Prefix

    Role = Callable[[RoleEnv], Coroutine[Any, Any, None]]

# Images and commands that many nodes run.  They are imported before the fork: a node that imports a
# command itself needs up to 2 MB more.  The others are imported when they are first used, to start
# faster.
SHARED_IMAGES: Final = ("nginx", "busybox")
SHARED_COMMANDS: Final = ("sh", "ip", "sleep", "echo", "test", "cat", "wget", "curl")
# What a node's first lines of log, tasks and files ask abstract classes about.  The answer is no,
# which these remember; but to find out, they ask all their subclasses: 300 KiB of copied pages.
UNRELATED: Final = (
    (Coroutine, (FunctionType, NoneType, list, asyncio.Task)),
    (Mapping, (str,)),
    (os.PathLike, (str,)),
)


def warm_up(plan: ClusterPlan, order_file: OrderFile | None) -> dict[str, Role]:
    """Import and compute in the parent process what all nodes need, so that they share its memory.

    Returns the role of each node, by its name.
    """
    has_many = is_crowd(len(plan.nodes), os.cpu_count() or 1)
    if plan.is_disposable and not has_many:
        # Few nodes that live for a test need not save memory: it would take a tenth of their start.
        _share_beginning(plan.spec.network)
        return configure(plan)
    order_file = order_file or OrderFile(plan.spec.network.name)
    credentials = Credentials.read(plan.pki)
    client = _share_contexts(plan, credentials)
    if client is not None:
        pair = credentials.apiserver
        warm_up_handshakes(client, pair.cert, pair.key, plan.api_host)
    if has_many:
        # Cluster DNS.  Whoever needs what cannot be imported says so himself.
        with contextlib.suppress(ImportError, OSError):
            import podwire.emulator.userland.dns.asking
            import podwire.emulator.userland.images.coredns  # noqa: F401
    share_code(plan.spec.network)
    saves_memory = len(plan.nodes) > FEW_NODES
    immortalizes = HAS_IMMORTALS and saves_memory
    fill_gaps()  # so that the moved code lies together, too
    if immortalizes:
        fill_pools()
    order = order_file.order
    if saves_memory and not move_code_together(order):
        order = replace(order, is_current=False)
    roles = roles_of(plan, credentials)
    if not (plan.is_disposable or (order.is_current and order.with_pods)):
        first = max(plan.nodes, key=lambda node: node.spec.takes_pods).spec.name
        with contextlib.suppress(OSError):  # no order is recorded then
            recorder = OrderRecorder(order, order_file, run_pod=Container.run)
            roles[first] = functools.partial(recorder.record, roles[first])
    if immortalizes:
        make_all_immortal()
        fill_pools()
    fill_gaps()
    return roles


def configure(plan: ClusterPlan) -> dict[str, Role]:
    """The same where the code is there already: what depends on the cluster's credentials."""
    credentials = Credentials.read(plan.pki)
    _share_contexts(plan, credentials)
    return roles_of(plan, credentials)


def _share_contexts(plan: ClusterPlan, credentials: Credentials) -> ssl.SSLContext | None:
    """Make the TLS contexts that all nodes use; returns that of clients of the API server."""
    with contextlib.suppress(OSError, ssl.SSLError):  # the kubelets report it
        server_context(str(credentials.kubelet.cert), str(credentials.kubelet.key))
    return kubeconfig(plan, credentials, NODE).ssl_context()


def share_code(network: Network) -> None:
    """Import what all nodes run, and learn to read the rules that all of them have."""
    _share_beginning(network)
    for image in SHARED_IMAGES:
        default_registry().resolve(image)
    for command in SHARED_COMMANDS:
        node_commands().find(command)
    # Last, since imports may have them forget it.
    for abstract, others in UNRELATED:
        for other in others:
            issubclass(other, abstract)


def _share_beginning(network: Network) -> None:
    """The part of it that nodes need until they are ready."""
    network.warm_up()
    _learn_rules(network.pod_cidr)
    huffman.decode(huffman.encode(b"?"))  # makes its tables


@functools.cache  # a process that this one was forked from may have done it
def _learn_rules(pod_cidr: Prefix) -> None:
    for rules in first_rules(ProxyNode("node", "127.0.0.1", cluster_cidr=pod_cidr)):
        learn_rules(rules)
