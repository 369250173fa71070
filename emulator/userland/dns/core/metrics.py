"""The server's counters in Prometheus's text format, named as CoreDNS names them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import dns.rcode

from podwire.emulator.userland.dns.core.plugins.logging import type_name

if TYPE_CHECKING:
    from collections.abc import Mapping


def metrics_text(
    version: str, requests: Mapping[tuple[str, int], int], replies: Mapping[int, int]
) -> str:
    """``requests`` by protocol and type, ``replies`` by rcode."""
    lines = [
        "# HELP coredns_build_info A metric with a constant '1' value labeled by version.",
        "# TYPE coredns_build_info gauge",
        f'coredns_build_info{{version="{version}"}} 1',
        "# HELP coredns_dns_requests_total Counter of DNS requests made per zone, protocol and "
        "family.",
        "# TYPE coredns_dns_requests_total counter",
        *(
            f'coredns_dns_requests_total{{family="1",proto="{protocol}",server="dns://:53",'
            f'type="{type_name(kind)}",zone="."}} {count}'
            for (protocol, kind), count in sorted(requests.items())
        ),
        "# HELP coredns_dns_responses_total Counter of response status codes.",
        "# TYPE coredns_dns_responses_total counter",
        *(
            f'coredns_dns_responses_total{{rcode="{dns.rcode.to_text(dns.rcode.Rcode(rcode))}",'
            f'server="dns://:53",zone="."}} {count}'
            for rcode, count in sorted(replies.items())
        ),
    ]
    return "".join(f"{line}\n" for line in lines)
