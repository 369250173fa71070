"""``whoami``: the client's own address and port."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.dns.core.message import Record, Reply
from podwire.emulator.userland.dns.core.rdata import SRV, address, rdata

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup


class WhoAmI:
    """Answers every question in the additional section, and ends the chain."""

    def __init__(self, setup: Setup) -> None:
        if setup.directive.args or setup.directive.block:
            raise setup.directive.wrong_arguments()

    def handle(self, request: Request, after: Next) -> Handling:
        client = request.client
        service = rdata(SRV, f"0 0 {client.port} .")
        found = [
            Record(request.qname, 0, address(client.ip)),
            Record(f"_{client.protocol}.{request.qname}", 0, service),
        ]
        yield from ()
        return Reply(additional=found, authoritative=True)
