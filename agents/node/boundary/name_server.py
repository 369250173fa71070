"""The boundary stack's name server, which nodes find in their /etc/resolv.conf.

It resolves the cluster's hostnames, like the name servers of virtual machines and of Docker.
External names get REFUSED immediately, so that clients do not wait; with ``externalDNS`` they are
forwarded to the host's name servers.  Names like ``web`` or ``web.default``, which programs query
at the end of their search list, get NXDOMAIN as on the Internet, so that a mistyped Service is
reported as nonexistent.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import ip_version, pack_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.node.boundary.host_resolver import HostResolver
    from podwire.emulator.net.aio.stack import StackNetwork, StackServer
    from podwire.emulator.net.aio.stack_transport import StackDatagramTransport

PORT: Final = 53
_HEADER_BYTES: Final = 12
_MAX_LABEL_BYTES: Final = 63
_RESPONSE: Final = 0x80
# By IP version: the type A or AAAA and the class IN, at the end of a question.
_ADDRESS: Final = {4: b"\0\1\0\1", 6: b"\0\x1c\0\1"}
# Nodes come and go.
_MACHINE_TTL_S: Final = 10
_SERVER_FAILURE, _NO_SUCH_NAME, _REFUSED = 2, 3, 5
# Top-level domains have letters only (RFC 3696), or are xn--…; of words, these will never be one.
# In ``arpa`` are the names of addresses: those of pods without a name have none.
_NO_DOMAINS: Final = frozenset(
    b"arpa default example internal invalid local localhost svc test".split()
)
# A connection is closed that sends no question in this time.
READ_TIMEOUT_S: Final = 5.0
# Queries that wait for the host's servers; more get REFUSED.
MAX_WAITING: Final = 100


class NameServer(asyncio.DatagramProtocol):
    """Serves UDP and TCP; without a ``host`` it refuses names outside the cluster.

    ``machine`` returns the addresses of a machine by its name, at most one per family.
    """

    def __init__(
        self,
        network: StackNetwork,
        host: HostResolver | None,
        machine: Callable[[str], Sequence[int]],
    ) -> None:
        self._network = network
        self._machine = machine
        self._host = host
        self._waiting = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._connections: set[asyncio.StreamWriter] = set()
        self._udp: StackDatagramTransport | None = None
        self._tcp: StackServer | None = None

    async def start(self, address: str) -> None:
        """Listen at the gateway's address."""
        local = (address, PORT)
        self._udp, _ = await self._network.create_datagram_endpoint(lambda: self, local_addr=local)
        self._tcp = await self._network.start_server(self._serve, *local)

    def close(self) -> None:
        """Stop; questions that wait get no answer."""
        for each in (self._udp, self._tcp, *self._connections):
            if each is not None:
                each.close()
        for task in self._tasks:
            task.cancel()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not _is_query(data) or self._udp is None:
            return
        if (answer := self._answer_alone(data)) is not None:
            self._udp.sendto(answer, addr)
            return
        later = self._answer_later(self._udp, data, addr)
        task = asyncio.get_running_loop().create_task(later, name="dns.host")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _answer_later(
        self, udp: StackDatagramTransport, query: bytes, addr: tuple[str, int]
    ) -> None:
        udp.sendto(await self._answer(query, tcp=False), addr)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer by TCP, which clients use for what is too long for UDP: one after another."""
        self._connections.add(writer)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                async with asyncio.timeout(READ_TIMEOUT_S):
                    query = await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
                if not _is_query(query):
                    break
                answer = await self._answer(query, tcp=True)
                writer.write(len(answer).to_bytes(2) + answer)
                await writer.drain()
        self._connections.discard(writer)
        writer.close()

    async def _answer(self, query: bytes, *, tcp: bool) -> bytes:
        if (own := self._answer_alone(query)) is not None or self._host is None:
            return own or _refusal(query)
        self._waiting += 1
        try:
            answer = await self._host.ask(query, tcp=tcp)
        finally:
            self._waiting -= 1
        return answer or _without_answer(query, _SERVER_FAILURE)

    def _answer_alone(self, query: bytes) -> bytes | None:
        """Return the local response; None if the query must go to the host's servers."""
        labels, end = _read_name(query)
        if len(labels) == 1 and (ips := self._machine(labels[0].decode("latin-1"))):
            return _with_address(query, end, ips)
        if self._host is None or self._waiting >= MAX_WAITING:
            return _refusal(query)
        return None


def _is_query(data: bytes) -> bool:
    return len(data) >= _HEADER_BYTES and not data[2] & _RESPONSE


def _refusal(query: bytes) -> bytes:
    """The answer without the host's servers."""
    return _without_answer(query, _NO_SUCH_NAME if _is_nowhere(query) else _REFUSED)


def _read_name(query: bytes) -> tuple[list[bytes], int]:
    """The labels of the name that is asked for, and where they end."""
    labels, at = list[bytes](), _HEADER_BYTES
    while at < len(query) and 0 < query[at] <= _MAX_LABEL_BYTES:
        labels.append(query[at + 1 : at + 1 + query[at]].lower())
        at += 1 + query[at]
    return labels, at + 1


def _is_nowhere(query: bytes) -> bool:
    """Whether no top-level domain can have the name that is asked for."""
    labels, _ = _read_name(query)
    if not labels:
        return False
    last = labels[-1]
    can_be_domain = last.isalpha() or last.startswith(b"xn--")
    return len(labels) == 1 or not can_be_domain or last in _NO_DOMAINS


def _with_address(query: bytes, end: int, ips: Sequence[int]) -> bytes:
    """The answer for the name of a machine with these addresses, which ends at ``end``."""
    question = query[_HEADER_BYTES : end + len(_ADDRESS[4])]
    found = [pack_ip(ip) for ip in ips if question.endswith(_ADDRESS[ip_version(ip)])]
    flags = bytes([query[2] | _RESPONSE, 0])
    header = query[:2] + flags + b"\0\1" + len(found).to_bytes(2) + bytes(4)
    # The name again, as a pointer to that in the question, and the question's type and class.
    start = (0xC000 | _HEADER_BYTES).to_bytes(2) + question[-4:] + _MACHINE_TTL_S.to_bytes(4)
    return header + question + b"".join(start + len(ip).to_bytes(2) + ip for ip in found)


def _without_answer(query: bytes, rcode: int) -> bytes:
    """The query as its own reply, with nothing but an error."""
    return query[:2] + bytes([query[2] | _RESPONSE, rcode]) + query[4:]
