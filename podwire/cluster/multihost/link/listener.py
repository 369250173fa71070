"""A machine's port: the server's side of both handshakes, and the limits before authentication."""

from __future__ import annotations

import asyncio
import collections
import hmac
import logging
import os
import socket
import ssl
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, cast

from podwire.cluster.multihost.link.channel import (
    ENROLL_S,
    HANDSHAKE_S,
    Channel,
    Rejected,
    unmapped,
)
from podwire.cluster.multihost.link.frames import (
    MAX_NOTE_BYTES,
    Kind,
    check_fields,
    encode_goodbye,
    one_line,
)
from podwire.cluster.multihost.link.greeting import check_greeting, greeting
from podwire.cluster.multihost.link.identity import NONCE_BYTES, prove
from podwire.cluster.multihost.link.link import Link
from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.base.rate_limited_warnings import RateLimitedWarnings

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.cluster.multihost.core.messages import Application, Welcome
    from podwire.cluster.multihost.link.identity import Identity

log = logging.getLogger(__name__)

# Beyond this many unauthenticated connections, the host with the most loses its oldest one.
MAX_UNAUTHENTICATED: Final = 128
ACCEPT_RETRY_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class _Callbacks:
    is_known: Callable[[str, str], bool]
    on_link: Callable[[Link], object]
    on_application: Callable[[Application, str], Awaitable[Welcome]] | None
    token: Callable[[], str] | None


async def listen(
    host: str,
    port: int,
    identity: Identity,
    is_known: Callable[[str, str], bool],
    on_link: Callable[[Link], object],
    on_application: Callable[[Application, str], Awaitable[Welcome]] | None = None,
    token: Callable[[], str] | None = None,
) -> Listener:
    """Accept links, and with the last two arguments also applications; raises OSError.

    ``is_known(name, fingerprint)`` decides whether a machine may link.  ``on_link`` sets a link's
    callbacks before its first frame.  ``on_application(application, host)`` raises UsageError to
    reject the applicant, and OSError to make it try again.  The host ``::`` serves both families.
    """
    if host == "::" and not socket.has_dualstack_ipv6():
        host = "0.0.0.0"
    found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    family, _, _, _, address = min(found, key=lambda each: each[0] != socket.AF_INET)
    sock = socket.create_server(
        address, family=family, backlog=MAX_UNAUTHENTICATED, dualstack_ipv6=host == "::"
    )
    sock.setblocking(False)
    return Listener(sock, identity, _Callbacks(is_known, on_link, on_application, token))


class Listener:
    """The result of ``listen``."""

    def __init__(self, sock: socket.socket, identity: Identity, callbacks: _Callbacks) -> None:
        self.port: int = sock.getsockname()[1]
        self._sock = sock
        self._identity = identity
        self._callbacks = callbacks
        self._loop = asyncio.get_running_loop()
        self._warnings = RateLimitedWarnings()
        self._handshakes: set[asyncio.Task[None]] = set()
        # The remote host of each handshake that is not authenticated yet, the oldest first.
        self._unauthenticated: dict[asyncio.Task[None] | None, str] = {}
        self._watch()

    def close(self) -> None:
        """Close the port and end the handshakes.  Established links stay."""
        if self._sock.fileno() >= 0:
            self._loop.remove_reader(self._sock)
            self._sock.close()
        for task in self._handshakes:
            # After its first step, from which on it closes its socket.
            self._loop.call_soon(task.cancel)

    def _watch(self) -> None:
        if self._sock.fileno() >= 0:
            self._loop.add_reader(self._sock, self._accept)

    def _accept(self) -> None:
        try:
            sock, (host, *_) = self._sock.accept()
        except BlockingIOError, ConnectionAbortedError:
            return
        except OSError as error:
            self._warn("", f"cannot accept connections on port {self.port}: {error}")
            self._loop.remove_reader(self._sock)
            self._loop.call_later(ACCEPT_RETRY_S, self._watch)
            return
        if len(self._unauthenticated) >= MAX_UNAUTHENTICATED:
            self._evict()
        task = self._loop.create_task(self._serve(sock, unmapped(host)))
        self._handshakes.add(task)
        self._unauthenticated[task] = host
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[None]) -> None:
        self._handshakes.discard(task)
        self._unauthenticated.pop(task, None)

    def _evict(self) -> None:
        ((host, _),) = collections.Counter(self._unauthenticated.values()).most_common(1)
        task = next(task for task, each in self._unauthenticated.items() if task and each == host)
        del self._unauthenticated[task]
        task.cancel()
        self._warn(host, f"closed a connection from {host}: too many are not yet authenticated")

    def _warn(self, host: str, text: str) -> None:
        if line := self._warnings.add(host, one_line(text), self._loop.time()):
            log.warning("%s", line)

    async def _serve(self, sock: socket.socket, host: str) -> None:
        channel = None
        try:
            async with asyncio.timeout(HANDSHAKE_S) as deadline:
                _, channel = await self._loop.connect_accepted_socket(
                    Channel, sock, ssl=self._identity.server
                )
                name, fingerprint = channel.peer_certificate()
                if fingerprint:
                    await self._link(channel, name, fingerprint)
                    return
                await self._enroll(channel, deadline)
        except (UsageError, WireError) as error:
            reason = f"malformed frame: {error}" if isinstance(error, WireError) else str(error)
            self._warn(host, f"rejected a connection from {host}: {reason}")
            if channel is not None:
                channel.close(encode_goodbye(reason, is_final=True))
        except ssl.SSLError as error:
            self._warn(host, f"rejected a connection from {host}: TLS failed ({error.reason})")
        except TimeoutError:
            self._warn(host, f"closed a connection from {host}: the handshake timed out")
        except OSError as error:
            # Not logged: health checks connect and leave.
            if channel is not None:
                channel.close(encode_goodbye(error.strerror or str(error)))
        except BaseException:
            if channel is not None:
                channel.close()
            raise
        if channel is not None:
            channel.close()

    async def _link(self, channel: Channel, name: str, fingerprint: str) -> None:
        hello = await channel.expect(Kind.HELLO, release=str)
        if not self._callbacks.is_known(name, fingerprint):
            raise Rejected(
                f"the certificate of machine {name} is not valid: the machine was removed, or "
                "another one has joined under its name"
            )
        check_greeting(hello, name, self._identity.name)
        channel.send(Kind.HELLO, greeting())
        link = Link(channel, name, fingerprint, is_dialer=False)
        channel.hand_over(link, self._callbacks.on_link)

    async def _enroll(self, channel: Channel, deadline: asyncio.Timeout) -> None:
        theirs = (await channel.expect(Kind.NONCE, nonce=bytes))["nonce"]
        if len(theirs) != NONCE_BYTES:
            raise WireError(f"a nonce has {len(theirs)} bytes, not {NONCE_BYTES}")
        decide, read_token = self._callbacks.on_application, self._callbacks.token
        if decide is None or read_token is None:
            raise Rejected("this is not the cluster's first machine; join at the first one")
        nonces, server = (theirs, os.urandom(NONCE_BYTES)), self._identity.fingerprint
        channel.send(Kind.NONCE, {"nonce": nonces[1]})
        proof = (await channel.expect(Kind.PROOF, proof=bytes))["proof"]
        token = read_token()
        if not hmac.compare_digest(proof, prove(token, "applicant", nonces, server)):
            raise Rejected("wrong token; `podwire machines token` on the first machine prints it")
        self._unauthenticated.pop(asyncio.current_task(), None)
        channel.send(Kind.PROOF, {"proof": prove(token, "first", nonces, server)})
        application = await channel.expect(Kind.APPLICATION, machine=str, release=str)
        # First, since another version may send other fields.
        check_greeting(application, application["machine"], self._identity.name)
        check_fields(application, nodes=int | None, port=int, request=bytes, kubelet_request=bytes)
        if not 0 <= application["port"] < 1 << 16 or (application["nodes"] or 0) < 0:
            raise WireError("the port or the number of nodes is out of range")
        deadline.reschedule(self._loop.time() + ENROLL_S)
        welcome = await decide(cast("Application", application), channel.peer_host)
        channel.send(Kind.WELCOME, welcome, MAX_NOTE_BYTES)
        # A large welcome may need longer than a closed connection lingers.
        await channel.expect(Kind.GOODBYE)
