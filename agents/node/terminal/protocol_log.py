"""Prints the events of a node's routing protocol, one line each."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.node.terminal.core.lasting_facts import LastingFacts
from podwire.agents.node.terminal.limited_log import LimitedLog
from podwire.agents.pod_network.protocol import ProtocolReport

if TYPE_CHECKING:
    import logging
    from collections.abc import Mapping

    from podwire.agents.node_base.unit import Unit
    from podwire.agents.pod_network import NodeNetwork
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.gate import Gate

FACTS_INTERVAL_S: Final = 0.5


async def log_protocol(
    config: NodeConfig, log: logging.Logger, pods: NodeNetwork, units: Mapping[str, Unit]
) -> None:
    """Print the events of a pod network for the rest of the node's life."""
    network, shows_probes = config.pod_network, "probes" in config.shows
    if network.protocol_view is None or network.is_passive or not network.units:
        if shows_probes:
            log.warning("--show probes has no effect: %s reports no probes", network.name)
        return
    # Its hooks stay when this task ends, because a daemon sends messages while it shuts down.
    report = ProtocolLog(config.name, log, shows_probes=shows_probes)
    pods.watch_protocol(report)
    await report.follow_facts(units[network.units[0]].gate)


class ProtocolLog(ProtocolReport):
    """The viewer that a separately started node has from its start.

    It prints each message immediately, so that the line precedes those of its effects.  It ignores
    beliefs: the daemons log their sessions, members and routes themselves.
    """

    is_log = True

    def __init__(self, node: str, log: logging.Logger, *, shows_probes: bool) -> None:
        super().__init__(node, 0.0, ignored=())
        self._event_log = LimitedLog(log.getChild("protocol"), "event")
        # With a separate limit, probes cannot displace events.
        self._probe_log = LimitedLog(log.getChild("probe"), "message") if shows_probes else None

    async def follow_facts(self, gate: Gate) -> None:
        """Print the changes of ``facts`` while the daemon runs, until cancelled."""
        lasting = LastingFacts()
        while self.facts is not None:
            await asyncio.sleep(FACTS_INTERVAL_S)
            if gate.is_open:
                for text in lasting.update(self.facts()):
                    self._event_log.write(text)

    def message(self, kind: str, peer: str, label: str, text: str = "", tone: str = "") -> None:
        """See ``ProtocolReport``; the log's name replaces the node as the subject."""
        if text:
            self._event_log.write(text.removeprefix(f"{self.node} "))
        elif self._probe_log is not None and kind == "sent":
            self._probe_log.write(f"sends {label} to {peer}")
        elif self._probe_log is not None and kind == "received":
            self._probe_log.write(f"receives {label} from {peer}")

    def add(self, kind: str, peer: str = "", **fields: object) -> None:
        """Print an event instead of collecting it."""
        text = "" if fields.get("routine") else str(fields.get("text", ""))
        self.message(kind, peer, str(fields.get("label", "")), text)

    def learn_from(self, peer: str) -> None:
        """Do nothing, because only beliefs have a source."""

    def compare(self) -> None:
        """Do nothing, which also keeps the cost of a message independent of the cluster's size."""
