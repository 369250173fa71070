"""Waits until cluster DNS answers each node of this machine, after the cluster has started.

A cluster with broken DNS must still start, so that its user can repair it.  The result is therefore
only a warning, and each wait is short.
"""

from __future__ import annotations

import asyncio
import math
import sys
import time
from typing import TYPE_CHECKING, Final

from podwire.cli.lifecycle.dns_pods import Progress, has_ever_run, progress_of
from podwire.cli.lifecycle.next_steps import graph_note
from podwire.cluster.client.program_pods import ready_addresses
from podwire.emulator.base.commands import in_terminal, suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import DEPLOYMENTS, ENDPOINTSLICES, PODS
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan

NAMESPACE: Final = "kube-system"
PODS_LABEL: Final = "k8s-app=kube-dns"
SLICES_LABEL: Final = "kubernetes.io/service-name=kube-dns"
# Every cluster has this name.  A node replaces the domain with that of its cluster.
QUESTION: Final = "kubernetes.default.svc.cluster.local"
PORT: Final = 53
# How long the pods get to become ready, and then the nodes to reach them.  Each takes less than a
# second on an idle host, and longer with more nodes.
STEP_S: Final = 4.0
# In a new cluster, whose DNS is rarely broken, and with a real control plane, which starts slowly.
SLOW_STEP_S: Final = 10.0
STEP_S_PER_NODE: Final = 0.1
POLL_S: Final = 0.05
QUERY_TIMEOUT_S: Final = 0.5
MAX_NAMED: Final = 3


class DnsWait:
    """The wait of one start."""

    def __init__(self, plan: ClusterPlan, started_at: float, *, is_resumed: bool) -> None:
        """``started_at`` is the monotonic time at which the command began."""
        self._plan = plan
        self._nodes = [node for node in plan.nodes if node.spec.has_kubelet]
        # Statuses have whole seconds.
        self._since = math.floor(time.time() - (time.monotonic() - started_at))
        is_brief = is_resumed and not plan.spec.kubernetes
        self._step_s = (STEP_S if is_brief else SLOW_STEP_S) + STEP_S_PER_NODE * len(self._nodes)
        # What the wait lacks at present; "" when names resolve.
        self._problem = ""

    async def run(self) -> None:
        """Return when names resolve, or warn that they do not."""
        if not self._nodes:
            return
        config = KubeConfig.from_file(self._plan.kubeconfig)
        async with RestClient(config, user_agent="podwire-up") as api:
            self._problem = "the API server has not responded"
            try:
                await self._wait(api)
            except TimeoutError:
                pass
            except (PodwireError, OSError) as error:
                self._problem = str(error)
        if self._problem:
            with in_terminal(self._plan.spec.name):
                print(
                    f"Warning: cluster DNS is not ready: {printable(self._problem)}. "
                    f"'{suggest('diagnose')}' shows the cause.",
                    file=sys.stderr,
                    flush=True,
                )

    async def _wait(self, api: RestClient) -> None:
        async with asyncio.timeout(self._step_s):
            if not await self._until_pods_are_ready(api):
                return
        async with asyncio.timeout(self._step_s):
            while problem := await self._query(api):
                self._problem = problem
                await asyncio.sleep(POLL_S)
        self._problem = ""

    async def _until_pods_are_ready(self, api: RestClient) -> bool:
        """Return False if there is nothing to query."""
        own = {self._plan.spec.node_name(node.spec) for node in self._nodes}
        while True:
            pods = (await api.list(PODS, NAMESPACE, label_selector=PODS_LABEL)).items
            if not (self._plan.spec.installs_network or any(map(has_ever_run, pods))):
                self._problem = ""  # the user has yet to install a pod network
                return False
            owners = (await api.list(DEPLOYMENTS, NAMESPACE, label_selector=PODS_LABEL)).items
            progress, self._problem = progress_of(owners, pods, own, self._since)
            if progress is not Progress.STARTING:
                return progress is Progress.READY
            await asyncio.sleep(POLL_S)

    async def _query(self, api: RestClient) -> str:
        """Query the Service and each of its endpoints from every node; return what has failed."""
        slices = (await api.list(ENDPOINTSLICES, NAMESPACE, label_selector=SLICES_LABEL)).items
        service = format_ip(self._plan.spec.cluster_dns)
        endpoints = [each for each in ready_addresses(slices) if (":" in each) == (":" in service)]
        if not endpoints:
            return "the Service kube-dns has no ready endpoints"
        version = max(map(resource_version, slices))
        # The start's output explains if the topology keeps some nodes from the DNS pods.
        servers = [] if graph_note(self._plan.spec) else [*endpoints, service]
        self._problem = self._problem or "the nodes have not applied the Service kube-dns"
        results = await asyncio.gather(*(self._resolves(n, version, servers) for n in self._nodes))
        failed = [node.spec.name for node, ok in zip(self._nodes, results, strict=True) if not ok]
        return f"queries from {abridged(failed, MAX_NAMED)} get no address" if failed else ""

    async def _resolves(self, node: NodePlan, version: int, servers: Sequence[str]) -> bool:
        source = format_ip(node.spec.loopback or node.spec.ip)
        async with NodeClient(self._plan.socket(node.spec.name)) as client:
            await client.until_applied(version)
            for server in servers:
                probe = await client.probe_plan(source, server, PORT, udp=True, question=QUESTION)
                await client.probe_samples([probe])
                outcome = await client.probe(probe, QUERY_TIMEOUT_S)
                if not outcome["answered"] or not outcome["ok"] or outcome["failure"]:
                    return False
        return True
