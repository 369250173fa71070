"""Health checks for ``podwire status``: a stopped or stuck process does not answer."""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from podwire.emulator.errors import PodwireError
from podwire.emulator.runtime.control import ControlClient

if TYPE_CHECKING:
    from collections.abc import Iterable

# An answer takes milliseconds, but some seconds if there are more busy processes than cores.
ANSWER_TIMEOUT_S: Final = 4.0
# What a client of gRPC begins with: the preface and empty SETTINGS (RFC 9113 section 3.4).  For
# /health etcd would import a web server, half a second and 15 MB.
_HTTP2_GREETING: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
# What is copied from a node's answer.
_NODE_FIELDS: Final = ("faults", "network_status", "dns_service", "external_services")


async def check_health(roles: Iterable[dict[str, Any]]) -> None:
    """Probe all ready roles at once and set their ``responding`` and ``ready``.

    ``roles`` are entries of the supervisor's status.  A node is probed at its ``control`` socket,
    the control plane at its ``server``, etcd at the first of its ``endpoints``.  A node also gets
    its current problems (``faults``) and the status of its pod network (``network_status``).
    """
    ready = [role for role in roles if role.get("ready")]
    answers = await asyncio.gather(*map(_probe, ready))
    for role, answer in zip(ready, answers, strict=True):
        role["responding"] = role["ready"] = answer is not None
        role |= {key: value for key, value in (answer or {}).items() if key in _NODE_FIELDS}


async def _probe(role: dict[str, Any]) -> dict[str, Any] | None:
    """The status a node reports, empty for other roles; None if the role does not answer."""
    answer: dict[str, Any] = {}
    try:
        async with asyncio.timeout(ANSWER_TIMEOUT_S):
            if "control" in role:
                async with ControlClient(role["control"]) as client:
                    answer = await client.call("status")
            elif "server" in role:
                host = urlsplit(role["server"]).netloc
                await _ask(role["server"], f"GET /livez HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            else:
                await _ask(role["endpoints"][0], _HTTP2_GREETING)
    except (PodwireError, OSError):
        return None
    return answer


async def _ask(url: str, question: bytes) -> None:
    """Return when the server has answered, with whatever."""
    parts = urlsplit(url)
    context = None
    if parts.scheme == "https":
        # No secret is sent and the answer is not used, so the certificate need not be checked.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, ssl=context)
    try:
        writer.write(question)
        if not await reader.read(1):
            raise ConnectionResetError
    finally:
        writer.close()
