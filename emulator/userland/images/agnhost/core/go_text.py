"""Output in the formats of Go's libraries: log lines, JSON, errors of the net package."""

from __future__ import annotations

import datetime
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Mapping

MAX_PORT: Final = 65535
# What json.Marshal escapes so that a page can hold it.
_ESCAPED: Final = {ord(each): f"\\u{ord(each):04x}" for each in ("<", ">", "&", "\u2028", "\u2029")}


def log_line(epoch_s: float, text: str) -> str:
    """A line of the standard ``log`` package after klog has taken it over."""
    moment = datetime.datetime.fromtimestamp(epoch_s, datetime.UTC)
    return f"I{moment:%m%d %H:%M:%S.%f}       1 log.go:195] {text}"


def marshal(value: Any) -> str:
    """``json.Marshal`` of a struct, whose fields keep their order."""
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return text.translate(_ESCAPED)


def marshal_map(value: Mapping[str, Any]) -> str:
    """``json.Marshal`` of a map, which is sorted by key."""
    return marshal(dict(sorted(value.items())))


def parse_port(text: str, network: str) -> int:
    """The number of a port; raises ValueError with the text of Go's resolver."""
    if not text:
        return 0
    if not (text.isascii() and text.isdigit()):
        raise ValueError(f"lookup {network}/{text}: unknown port")
    if len(text) > 5 or int(text) > MAX_PORT:
        raise ValueError(f"address {text}: invalid port")
    return int(text)


def lookup_failed(name: str, resolv_conf: str, *, unknown: bool) -> str:
    """The error of a name that has no address, or (not ``unknown``) whose lookup failed."""
    servers = (line.split() for line in resolv_conf.splitlines() if line.startswith("nameserver "))
    server = next((words[1] for words in servers if len(words) > 1), "127.0.0.1")
    reason = "no such host" if unknown else "server misbehaving"
    return f"lookup {name} on {join_host_port(server, 53)}: {reason}"
