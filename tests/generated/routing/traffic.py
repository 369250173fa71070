"""The pods' packets on a ``Network``."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from tests.generated.routing.graph import FULL_SIZE
from tests.generated.routing.network import SMALL_SIZE
from tests.generated.routing.window import INTERVAL_S, Window

if TYPE_CHECKING:
    from tests.generated.routing.changes import Flow
    from tests.generated.routing.network import Network


def start_flow(network: Network, flow: Flow) -> None:
    """Send the flow's first packet now, and then one in each interval."""
    echo, size = None, FULL_SIZE if flow.is_full_size else SMALL_SIZE
    if flow.is_echoed:
        echo = functools.partial(network.send_pod_packet, flow.target, flow.source, None, size)

    def send() -> None:
        network.send_pod_packet(flow.source, flow.target, echo, size)
        network.later(flow.interval_s, send)

    network.later(0.0, send)


def start_transfer(network: Network, source: int, target: int) -> None:
    """Send full-size packets, with small acknowledgments, while the graph has this transfer."""
    window = Window()

    def acknowledge(number: int) -> None:
        network.send_pod_packet(target, source, functools.partial(window.acknowledge, number))

    def send() -> None:
        if size := network.graph.transfers.get((source, target)):
            if (number := window.next_packet(size, network.now)) is not None:
                arrive = functools.partial(acknowledge, number)
                network.send_pod_packet(source, target, arrive, FULL_SIZE)
            network.later(INTERVAL_S, send)

    network.later(0.0, send)
