"""Warns when a test depends on control traffic that bypasses the emulated network.

Without a cluster file, BGP sessions and requests to etcd and the API server use the host's sockets.
Few tests notice that, so the node is asked whether a capture or a firewall rule was affected.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.user_warnings import issue_warning

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.host.control.node_state import Bypassed
    from podwire.testing.backends.machines import Machines
    from podwire.testing.captured_packet import CapturedPacket

# The interface that control traffic would cross.
NIC: Final = "eth0"
# A node that hangs delays the test by no more than this.
ANSWER_TIMEOUT_S: Final = 5.0
_PORTS: Final = {"BGP": 179, "etcd": 2379}
_FIREWALL_COMMAND: Final = re.compile(r"\b(ip6?tables(?!-save)|ipset|nft|ufw|firewall-cmd)\b")
_CONTROL_TCPDUMP: Final = re.compile(r"\btcpdump\b.*\bport (179|bgp|2379)\b")


class ShortcutWarning:
    """Warns at most once for a cluster, and never if the test has chosen the traffic's path."""

    def __init__(self, *, is_chosen: bool) -> None:
        self._is_settled = is_chosen

    @contextlib.asynccontextmanager
    async def checking(
        self,
        capture: contextlib.AbstractAsyncContextManager[list[CapturedPacket]],
        machines: Machines,
        where: str,
        interface: str,
    ) -> AsyncGenerator[list[CapturedPacket]]:
        """Run a capture and check it, also if the test has waited in vain for a packet."""
        async with contextlib.AsyncExitStack() as afterwards, capture as packets:
            began_at = asyncio.get_running_loop().time()
            if interface == NIC:
                afterwards.push_async_callback(self._check, machines, where, packets, began_at)
            yield packets

    async def _check(
        self, machines: Machines, where: str, packets: Sequence[CapturedPacket], began_at: float
    ) -> None:
        """Warn if a node exchanged routes during a capture that does not show them.

        A capture with packets of pods is taken to be about those.
        """
        try:
            status = machines.initial_status
        except UsageError:
            return  # the cluster has stopped during the capture
        if self._is_settled or machines.find(where) is None:
            return
        if _has_pod_traffic(packets, (status["pod_cidr"], status.get("pod_cidr6", ""))):
            return
        # While a link has a fault, its control traffic can be emulated.
        ports = {port for each in packets for port in (each.src_port, each.dst_port)}
        duration_s = asyncio.get_running_loop().time() - began_at
        for protocol, idle_s in (await _ask(machines, where))["idle_s"].items():
            if idle_s < duration_s and _PORTS[protocol] not in ports:
                self._warn(machines, f"the capture on {where} lacks its {protocol} packets")

    async def check_command(
        self, machines: Machines, node: str, command: str, began_at: float
    ) -> None:
        """Warn if a node's command has tried to block or to capture control traffic."""
        if _CONTROL_TCPDUMP.search(command):
            await self._check(machines, node, (), began_at)
        if self._is_settled or not _FIREWALL_COMMAND.search(command):
            return
        for each in (await _ask(machines, node))["rules"]:
            problem = f"the rule {each['rule']!r} on {node} does not block {each['purpose']}"
            self._warn(machines, problem)

    def _warn(self, machines: Machines, problem: str) -> None:
        if self._is_settled:
            return
        self._is_settled = True
        remedy = (
            "start the cluster with 'podwire up --control-traffic emulated'"
            if machines.run_id
            else 'pass control_traffic="emulated" to Cluster or to the podwire marker'
        )
        issue_warning(
            f"{problem}, because control traffic bypasses the emulated network; {remedy}",
        )


async def _ask(machines: Machines, node: str) -> Bypassed:
    # A node that has failed meanwhile must not fail the test.
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(ANSWER_TIMEOUT_S), machines.connect(node) as client:
            return await client.bypassed()
    return {"idle_s": {}, "rules": []}


def _has_pod_traffic(packets: Sequence[CapturedPacket], pod_cidrs: Sequence[str]) -> bool:
    ranges = [ipaddress.ip_network(cidr) for cidr in pod_cidrs if cidr]
    for packet in packets:
        ends = [ipaddress.ip_address(end) for end in (packet.src, packet.dst) if end]
        if packet.inner is not None or any(end in cidr for end in ends for cidr in ranges):
            return True
    return False
