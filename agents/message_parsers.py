"""Collects the parsers for the control protocols that a cluster's packets can contain."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.agents.pod_network import Network
    from podwire.emulator.net.wire.messages import MessageParser


def cluster_parsers(network: Network | type[Network] | None) -> tuple[MessageParser, ...]:
    """Return the parsers for a cluster with this pod network; None if it is unknown."""
    return tuple(network.message_parsers()) if network else ()
