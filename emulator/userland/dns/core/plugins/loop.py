"""``loop``: detects forwarding loops at startup."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.dns.core.message import Reply

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup

HINFO: Final = 13
# The server's own question comes once; each time more is a round trip.
MAX_SEEN: Final = 2


class Loop:
    """The server queries itself for ``probe``; ``found`` is its fatal error message."""

    def __init__(self, setup: Setup) -> None:
        if setup.directive.args or setup.directive.block:
            raise setup.directive.wrong_arguments()
        zone = setup.zones[0]
        numbers = (str(setup.rng.getrandbits(62)) for _ in range(2))
        self.probe = f"{'.'.join(numbers)}.{zone.lstrip('.')}"
        self._zone = zone
        self._seen = 0
        self.found = ""

    def handle(self, request: Request, after: Next) -> Handling:
        if request.type != HINFO or request.name != self.probe:
            return (yield from after(request))
        self._seen += 1
        if self._seen > MAX_SEEN:
            client = request.client
            self.found = (
                f"[FATAL] plugin/loop: Loop ({join_host_port(client.ip, client.port)} -> :53) "
                "detected for zone "
                f'"{self._zone}", see https://coredns.io/plugins/loop#troubleshooting. '
                f'Query: "HINFO {self.probe}"'
            )
            return Reply(rcode=dns.rcode.SERVFAIL)
        return (yield from after(request))
