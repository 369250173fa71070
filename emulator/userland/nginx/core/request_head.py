"""The head of a request, and a parser for well-formed requests without a body."""

from __future__ import annotations

import functools
import re
from typing import Final, NamedTuple

from podwire.emulator.base.http_head import to_text

# Both are below aiohttp's limits, so that its parser alone rejects requests.
MAX_HEAD_BYTES: Final = 4096
MAX_HEADERS: Final = 100
_REQUEST: Final = re.compile(
    r"(GET|HEAD) (/[\w./?=&%~!$'()*+,;:@-]*) (HTTP/1\.[01])\r\n"
    rf"((?:[\w-]+: [!-~](?:[ -~]*[!-~])?\r\n){{1,{MAX_HEADERS}}})\r\n",
    re.ASCII,
)
BAD_HOST: Final = re.compile(r"[\x00-\x20/\x7f]")
# Headers that announce more data on the connection.
_STREAMING: Final = frozenset(("content-length", "transfer-encoding", "expect", "upgrade"))


class RequestHead(NamedTuple):
    """``headers`` are as received; ``values`` has the first value of each by lowercase name."""

    method: str
    target: str
    protocol: str
    headers: tuple[tuple[str, str], ...]
    values: dict[str, str]
    keep_alive: bool

    @property
    def line(self) -> str:
        """The request line."""
        return f"{self.method} {self.target} {self.protocol}"


@functools.lru_cache(maxsize=8)  # probes and polling clients repeat their requests
def parse_head(data: bytes) -> RequestHead | None:
    """Parse exactly one complete GET or HEAD request; return None for any other input."""
    found = _REQUEST.fullmatch(to_text(data))
    if found is None:
        return None
    method, target, protocol, text = found.groups()
    headers = tuple(line.partition(": ")[::2] for line in text.splitlines())
    values = {name.lower(): value for name, value in headers}
    if len(values) < len(headers) or "host" not in values or not _STREAMING.isdisjoint(values):
        return None
    connection = values.get("connection", "keep-alive" if protocol == "HTTP/1.1" else "close")
    keep_alive = {"keep-alive": True, "close": False}.get(connection.lower())
    if keep_alive is None or BAD_HOST.search(values["host"]):
        return None
    return RequestHead(method, target, protocol, headers, values, keep_alive)
