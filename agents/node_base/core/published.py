"""Host ports that are forwarded to ports of a node, like those of ``docker run -p``."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, is_port, parse_ip

_FORM: Final = re.compile(
    r"(?:(?P<host>[^:/]+):)?(?P<real>\d+):(?P<port>\d+)(?:/(?P<protocol>\w+))?"
)
LOOPBACK: Final = "127.0.0.1"


class PublishedPort(NamedTuple):
    """``host:real_port`` of the host is forwarded to ``port`` of the node."""

    host: str
    real_port: int
    port: int
    protocol: str

    def __str__(self) -> str:
        return f"{self.host}:{self.real_port}:{self.port}/{self.protocol}"


def parse_published(text: object, where: str) -> PublishedPort:
    """Read ``[ADDRESS:]PORT:NODEPORT[/udp]``; raises UsageError with the field ``where``."""
    match = _FORM.fullmatch(str(text))
    if match is None:
        raise UsageError(
            f"{where}: {text!r} is not [ADDRESS:]PORT:NODEPORT[/udp], such as 8080:30080"
        )
    protocol = (match["protocol"] or "tcp").lower()
    if protocol not in ("tcp", "udp"):
        raise UsageError(f"{where}: {text!r}: the protocol must be tcp or udp")
    for port in (match["real"], match["port"]):
        if not is_port(port):
            raise UsageError(f"{where}: {text!r}: {port} is not a valid port")
    try:
        host = format_ip(parse_ip(match["host"] or LOOPBACK))
    except UsageError as error:
        raise UsageError(f"{where}: {text!r}: {error}") from None
    return PublishedPort(host, int(match["real"]), int(match["port"]), protocol)
