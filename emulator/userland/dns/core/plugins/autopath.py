"""``autopath``: the server walks the client's search list, which saves it the other queries."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.userland.dns.core.corefile import zones_of
from podwire.emulator.userland.dns.core.message import Record, fqdn, under
from podwire.emulator.userland.dns.core.plugin import matching_zone
from podwire.emulator.userland.dns.core.rdata import CNAME, rdata
from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Setup
    from podwire.emulator.userland.dns.core.plugins.kubernetes import Options

# The longest name in text form, with its last dot.
MAX_NAME: Final = 254


class AutoPath:
    """``autopath [ZONE...] FILE`` or ``autopath [ZONE...] @kubernetes``."""

    def __init__(self, setup: Setup) -> None:
        directive = setup.directive
        if not directive.args:
            raise directive.error("no resolv-conf specified")
        if directive.block:
            raise directive.block[0].error("plugin/autopath: it takes no block")
        *zones, source = directive.args
        named = tuple(zone for arg in zones for zone in zones_of(arg, directive.line))
        self._zones = named or setup.zones
        self._setup = setup
        self._asks_kubernetes = source == "@kubernetes"
        self._cluster_zones: tuple[str, ...] = ()
        if source.startswith("@") and not self._asks_kubernetes:
            raise directive.error(f"{source} is not emulated; use @kubernetes or a file")
        # With @kubernetes, the server's own search domains follow those of the pod.
        path = "/etc/resolv.conf" if self._asks_kubernetes else source
        try:
            text = setup.read(path if path.startswith("/") else f"/{path}")
        except OSError as error:
            if not self._asks_kubernetes:
                reason = (error.strerror or "no such file or directory").lower()
                raise directive.error(f'failed to parse "{path}": open {path}: {reason}') from None
            text = ""
        self._search = tuple(map(fqdn, parse_resolv_conf(text).search))

    def use_kubernetes(self, options: Options | None) -> None:
        """Take the settings of the block's ``kubernetes`` plugin; None if it has none."""
        if options is not None and options.pods == "verified":
            self._cluster_zones = options.zones
        elif self._asks_kubernetes:
            self._setup.log(
                "[WARNING] plugin/autopath: @kubernetes has no effect without the kubernetes "
                "plugin's option 'pods verified'"
            )

    def _search_list(self, request: Request) -> tuple[str, ...]:
        if not self._asks_kubernetes:
            return self._search
        zone = matching_zone(request.name, self._cluster_zones)
        pods, client = self._setup.cluster.pods, request.client.ip
        namespace = next((key[0] for key, ips in pods.items() if client in ips), "") if zone else ""
        if not namespace:
            return ()
        domain = zone.lstrip(".")
        return (f"{namespace}.svc.{domain}", f"svc.{domain}", domain, *self._search)

    def handle(self, request: Request, after: Next) -> Handling:
        search = self._search_list(request) if matching_zone(request.name, self._zones) else ()
        first = yield from after(request)
        if not search or request.name == search[0] or not under(request.name, search[0]):
            return first
        if first.rcode != dns.rcode.NXDOMAIN:
            return first
        base = request.qname[: -len(search[0])]
        for name in (base + domain for domain in (*search[1:], "")):
            if len(name) > MAX_NAME:
                continue
            reply = yield from after(request.about(name))
            if reply.rcode == dns.rcode.NXDOMAIN:
                continue
            # The client accepts only records that its own name leads to.
            alias = [
                Record(request.qname, each.ttl, rdata(CNAME, each.name))
                for each in reply.answer[:1]
            ]
            return replace(reply, answer=[*alias, *reply.answer])
        return first
