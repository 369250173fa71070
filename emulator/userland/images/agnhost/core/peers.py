"""nettest's peer state: the peers it has contacted, and those that contacted it."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any, Final

from podwire.emulator.net.addr import join_host_port

# Lines of the log that /read shows, as upstream.
MAX_LOG: Final = 500
# Peers and errors in all: a Service of nettest pods is smaller.
MAX_PEERS: Final = 10_000


@dataclass(slots=True)
class PeerState:
    """The state that /read shows; ``wanted`` peers must be known in both directions."""

    hostname: str
    wanted: int
    sent: dict[str, int] = field(default_factory=dict)
    received: dict[str, int] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)
    log: list[str] = field(default_factory=list)
    still_contacting: bool = True

    def note(self, text: str) -> None:
        """Add a line to the log, which loses its oldest one."""
        self.log.append(text)
        del self.log[:-MAX_LOG]

    def reached(self, hostname: str) -> None:
        """A peer has answered."""
        _count(self.sent, hostname)

    def write(self, body: str) -> str:
        """Take a peer's message, and return the answer."""
        try:
            source = json.loads(body).get("Source", "")
        except (ValueError, AttributeError) as error:
            self._failed(str(error))
            source = ""
        if source:
            _count(self.received, str(source))
        else:
            self._failed(f"{self.hostname}: Got request with no source")
        return json.dumps({"Hostname": self.hostname}, separators=(",", ":")) + "\n"

    def _failed(self, text: str) -> None:
        self.errors.append(text)
        del self.errors[:-MAX_LOG]

    @property
    def status(self) -> str:
        """``pass``, ``running`` or ``fail``."""
        if min(len(self.sent), len(self.received)) >= self.wanted:
            return "pass"
        return "running" if self.still_contacting else "fail"

    def shown(self) -> str:
        """The whole state as JSON."""
        state = {
            "Hostname": self.hostname,
            "Sent": dict(sorted(self.sent.items())) or None,
            "Received": dict(sorted(self.received.items())) or None,
            "Errors": self.errors or None,
            "Log": self.log or None,
            "StillContactingPeers": self.still_contacting,
        }
        return json.dumps(state, indent="\t", ensure_ascii=False)


def _count(table: dict[str, int], name: str) -> None:
    if name in table or len(table) < MAX_PEERS:
        table[name] = table.get(name, 0) + 1


def endpoint_urls(endpoints: Any) -> list[str]:
    """The URLs of all ready addresses of an Endpoints object."""
    return sorted(
        {
            f"http://{join_host_port(address['ip'], port['port'])}"
            for subset in endpoints.get("subsets") or ()
            for address in subset.get("addresses") or ()
            for port in subset.get("ports") or ()
        }
    )
