"""Carries the notices of ``RealSenders`` between nodes, on their control sockets."""

from __future__ import annotations

import asyncio
from pathlib import PurePath
from typing import TYPE_CHECKING

from podwire.agents.node_base.fault_store import broadcast, send_to
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.devices.real_senders import RealSenders
from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.node_messages import FaultMessage, SenderNotice


class SenderNotices:
    """Sends and receives the notices of one node."""

    def __init__(
        self,
        config: NodeConfig,
        log: logging.Logger,
        node_of: Callable[[int], str],
        on_change: Callable[[], None],
    ) -> None:
        self._config = config
        self._log = log
        self._sending: dict[asyncio.Task[None], None] = {}
        self.senders = RealSenders(node_of, self._start, on_change)

    def receive(self, notice: SenderNotice) -> None:
        """Take a notice, unless it is for another node."""
        if notice["to"] == self._config.name:
            (src, sport), (dst, dport) = notice["source"], notice["destination"]
            key = Tuple(notice["protocol"], parse_address(src), parse_address(dst), sport, dport)
            self.senders.receive(key, parse_address(notice["sender"]) if notice["sender"] else 0)

    def close(self) -> None:
        """Stop sending."""
        for task in self._sending:
            task.cancel()

    def _start(self, node: str, key: Tuple, sender: int, done: Callable[[], None]) -> None:
        notice: SenderNotice = {
            "to": node,
            "protocol": key.proto,
            "source": (format_ip(key.src), key.sport),
            "destination": (format_ip(key.dst), key.dport),
            "sender": format_ip(sender) if sender else "",
        }
        task = asyncio.create_task(self._send(notice, done), name="node.sender-notice")
        self._sending[task] = None
        task.add_done_callback(self._sending.pop)

    async def _send(self, notice: SenderNotice, done: Callable[[], None]) -> None:
        store = self._config.fault_store
        message: FaultMessage = {"notice": notice}
        try:
            if store is not None:
                near = [each for each in store.receivers() if PurePath(each).stem == notice["to"]]
                if near:
                    await send_to(near, store.connector, message, ())
                elif store.relay:
                    await broadcast(store, message, skip=str(self._config.control_socket))
        except PodwireError as error:
            self._log.error("cannot name a masqueraded pod to %s: %s", notice["to"], error)
        done()
