"""Selects the name servers for names outside the cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.fields import IP_PATTERN
from podwire.emulator.net.addr import is_port, parse_ip

if TYPE_CHECKING:
    from podwire.emulator.cluster.spec.fields import Fields

DNS_PORT = "53"


def read_external_dns(fields: Fields) -> bool | tuple[str, int]:
    """Read ``externalDNS``: whether the host's servers do it, or the address and port of one."""
    value = fields.get("externalDNS", False)
    fields.declare("externalDNS", type=("boolean", "string"), pattern=f"{IP_PATTERN}(:[0-9]*)?")
    if isinstance(value, bool):
        return value
    address, _, port = str(value).partition(":")
    try:
        parse_ip(address)
    except UsageError:
        port = "none"
    if not is_port(port or DNS_PORT):
        raise UsageError(
            f"{fields.path('externalDNS')}: expected true, false or a name server address such as "
            f"127.0.0.1:5300, got {value!r}"
        )
    return address, int(port or DNS_PORT)
