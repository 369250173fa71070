"""Loads in the zygote what all nodes need, so that the forked nodes share its memory."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import glob  # noqa: F401  # since Python 3.15, pathlib would import it in each node
import importlib
import os
import ssl
from collections.abc import Coroutine, Mapping
from dataclasses import replace
from types import FunctionType, GeneratorType, NoneType
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.api.server import server_context
from podwire.agents.kubelet.container import Container
from podwire.agents.kubeproxy.core.ruleset import NodeConfig as ProxyNode
from podwire.agents.kubeproxy.iptables import first_rules
from podwire.cluster.components.control_plane_process import kubeconfig
from podwire.cluster.components.nodes import (
    components_of,
    is_large_cluster,
    kubelet_client_ca,
)
from podwire.cluster.state.credentials import NODE, Credentials
from podwire.emulator.base.cpython.code_layout import FEW_NODES, move_code_together
from podwire.emulator.base.cpython.immortal import make_all_immortal
from podwire.emulator.base.cpython.memory import load_malloc_trim
from podwire.emulator.base.cpython.profile_file import ProfileFile
from podwire.emulator.base.cpython.profile_recorder import ProfileRecorder
from podwire.emulator.base.cpython.tuning import is_enabled
from podwire.emulator.base.tls.buffers import WARM_UP_CONNECTIONS, warm_up_handshakes
from podwire.emulator.net.stack.netfilter.iptables.restore import learn_rules
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.commands.table import node_commands
from podwire.etcd.core.http2 import huffman

if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from podwire.agents.pod_network import Network
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.addr import Prefix

    Component = Callable[[RoleEnv], Coroutine[Any, Any, None]]

# Images and commands that many nodes run.  They are imported before the fork: a node that imports a
# command itself needs up to 2 MB more.  The others are imported when they are first used, to start
# faster.
SHARED_IMAGES: Final = ("nginx", "busybox")
SHARED_COMMANDS: Final = ("sh", "ip", "sleep", "echo", "test", "cat", "wget", "curl")
# The stack imports these on first use, which every node of a cluster with IPv6 makes.
IPV6_MODULES: Final = ("ip.ipv6_layer", "flow_cache.ipv6.rewrite", "flow_cache.ipv6.outer")
# Subclass checks that every node makes.  Abstract classes cache the negative result, but computing
# it visits all their subclasses, which would copy 300 KiB of pages.
UNRELATED: Final = (
    (Coroutine, (FunctionType, NoneType, list, asyncio.Task)),
    (Mapping, (str, GeneratorType)),
    (os.PathLike, (str,)),
)


def warm_up(plan: ClusterPlan, profile_file: ProfileFile | None) -> dict[str, Component]:
    """Import and compute in the parent process what all nodes need, so that they share its memory.

    Returns the component of each node, by its name.
    """
    is_large = is_large_cluster(len(plan.nodes), os.cpu_count() or 1)
    if plan.spec.routers:
        import podwire.agents.node.units.bgp_speaker
        import podwire.agents.router.daemon
    if plan.is_disposable and not is_large:
        # In a test's small cluster, saving memory would cost a tenth of the start.
        _share_beginning(plan.spec.network)
        return configure(plan)
    file = profile_file or ProfileFile(plan.spec.network.name)
    credentials = Credentials.read(plan.pki)
    client = _share_contexts(plan, credentials)
    if client is not None and plan.runs_servers:
        pair = credentials.apiserver
        # The first fills OpenSSL's tables; the others only save memory.
        connections = WARM_UP_CONNECTIONS if len(plan.nodes) > FEW_NODES else 1
        warm_up_handshakes(client, pair.cert, pair.key, plan.api_host, connections)
    if is_large:
        # Cluster DNS.  A node that needs it reports an import error.
        with contextlib.suppress(ImportError, OSError):
            import podwire.emulator.userland.dns.queries
            import podwire.emulator.userland.images.coredns  # noqa: F401
    # A profile can record only the code that is loaded before the fork.
    if len(plan.nodes) > FEW_NODES or (is_enabled() and not file.profile.is_current):
        share_code(plan.spec.network)
    else:
        _share_beginning(plan.spec.network)
    components = components_of(plan, credentials)
    if is_enabled():
        _optimize_memory(plan, components, file)
    return components


def _optimize_memory(
    plan: ClusterPlan, components: dict[str, Component], file: ProfileFile
) -> None:
    """Lay out the code of a large cluster, and have one node record a missing profile."""
    saves_memory, profile = len(plan.nodes) > FEW_NODES, file.profile
    if saves_memory and not move_code_together(profile):
        profile = replace(profile, is_current=False)
    if plan.nodes and not (plan.is_disposable or (profile.is_current and profile.with_pods)):
        first = max(plan.nodes, key=lambda node: node.spec.takes_pods).spec.name
        with contextlib.suppress(OSError):  # no profile is recorded then
            recorder = ProfileRecorder(profile, file, run_pod=Container.run)
            components[first] = functools.partial(recorder.record, components[first])
    if saves_memory:
        make_all_immortal()


def configure(plan: ClusterPlan) -> dict[str, Component]:
    """Return the nodes' components in a process that has already loaded their code."""
    credentials = Credentials.read(plan.pki)
    _share_contexts(plan, credentials)
    return components_of(plan, credentials)


def _share_contexts(plan: ClusterPlan, credentials: Credentials) -> ssl.SSLContext | None:
    """Create the TLS contexts that all nodes use, and return the API client's."""
    with contextlib.suppress(OSError, ssl.SSLError):  # the kubelets report it
        pair = credentials.kubelet
        server_context(str(pair.cert), str(pair.key), kubelet_client_ca(plan, credentials))
    return kubeconfig(plan, credentials, NODE).ssl_context()


def share_code(network: Network) -> None:
    """Import what all nodes run, and parse the iptables rules that they have in common."""
    _share_beginning(network)
    for image in SHARED_IMAGES:
        default_registry().resolve(image)
    for command in SHARED_COMMANDS:
        node_commands().find(command)
    if is_enabled():
        load_malloc_trim()
    # Last, because imports can invalidate these caches.
    for abstract, others in UNRELATED:
        for other in others:
            issubclass(other, abstract)


def _share_beginning(network: Network) -> None:
    """Load only what nodes need to become ready."""
    network.warm_up()
    for module in IPV6_MODULES if 6 in network.ip_families else ():
        importlib.import_module(f"podwire.emulator.net.stack.{module}")
    for pod_cidr in network.pod_cidrs:
        _learn_rules(pod_cidr)
    huffman.build_tables()


@functools.cache  # a process that this one was forked from may have done it
def _learn_rules(pod_cidr: Prefix) -> None:
    node_ip = "127.0.0.1" if pod_cidr.version == 4 else "::1"
    for rules in first_rules(ProxyNode("node", node_ip, cluster_cidr=pod_cidr)):
        learn_rules(rules, version=pod_cidr.version)
