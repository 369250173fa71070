"""The client's side of both handshakes: joining with the token, and linking with a certificate."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import hmac
import os
import re
import ssl
from typing import TYPE_CHECKING, Final, cast

from podwire.cluster.multihost.link.channel import ENROLL_S, HANDSHAKE_S, Channel, Rejected
from podwire.cluster.multihost.link.frames import MAX_NOTE_BYTES, Kind, encode_goodbye
from podwire.cluster.multihost.link.greeting import greeting
from podwire.cluster.multihost.link.identity import NONCE_BYTES, new_context, prove
from podwire.cluster.multihost.link.link import Link
from podwire.cluster.spec.roster import DEFAULT_PORT
from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire.cluster.multihost.core.messages import Application, Welcome
    from podwire.cluster.multihost.link.identity import Identity

__all__ = ["Rejected", "dial", "enroll", "parse_address"]
# OpenSSL's X509_V_ERR_CERT_NOT_YET_VALID and X509_V_ERR_CERT_HAS_EXPIRED.
_OUTSIDE_VALIDITY: Final = (9, 10)


def parse_address(text: str) -> tuple[str, int]:
    """Split HOST[:PORT], with an IPv6 address in brackets; raises UsageError."""
    found = re.fullmatch(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+))(?::([0-9]{1,5}))?", text, re.ASCII)
    if found is not None:
        host, port = found[1] or found[2], int(found[3] or DEFAULT_PORT)
        if port < 1 << 16 and all(0 < len(each) < 64 for each in host.removesuffix(".").split(".")):
            return host, port
    is_bare = text.count(":") > 1 and "[" not in text
    hint = "; put an IPv6 address in brackets, as in '[fd00::1]' or '[::]:6444'" if is_bare else ""
    raise UsageError(f"invalid address {text!r}: expected HOST or HOST:PORT{hint}")


async def enroll(address: tuple[str, int], token: str, application: Application) -> Welcome:
    """Apply to the first machine.  Raises Rejected, or OSError if it is worth trying again."""
    context = new_context(ssl.PROTOCOL_TLS_CLIENT)
    # The server is authenticated by its proof, which covers its certificate.
    context.verify_mode = ssl.CERT_NONE
    token = token.strip()
    async with _connect(address, context) as (channel, deadline):
        _, server = channel.peer_certificate()
        nonce = os.urandom(NONCE_BYTES)
        channel.send(Kind.NONCE, {"nonce": nonce})
        nonces = nonce, (await channel.expect(Kind.NONCE, nonce=bytes))["nonce"]
        channel.send(Kind.PROOF, {"proof": prove(token, "applicant", nonces, server)})
        proof = (await channel.expect(Kind.PROOF, proof=bytes))["proof"]
        if not hmac.compare_digest(proof, prove(token, "first", nonces, server)):
            raise Rejected("the server does not know the token")
        deadline.reschedule(asyncio.get_running_loop().time() + ENROLL_S + HANDSHAKE_S)
        channel.send(Kind.APPLICATION, application)
        fields = {"cluster": str, "loopback_range": int, "spec": dict, "roster": dict}
        welcome = await channel.expect(Kind.WELCOME, MAX_NOTE_BYTES, files=dict, **fields)
        channel.close()
    return cast("Welcome", welcome)


async def dial(
    address: tuple[str, int],
    identity: Identity,
    is_known: Callable[[str, str], bool],
    on_link: Callable[[Link], object],
) -> Link:
    """Link to a machine.  Raises Rejected, or OSError if it is worth trying again.

    ``is_known(name, fingerprint)`` decides whether the server is the expected machine.  ``on_link``
    sets the link's callbacks before its first frame.
    """
    async with _connect(address, identity.client) as (channel, _):
        name, fingerprint = channel.peer_certificate()
        if not is_known(name, fingerprint):
            reason = f"machine {identity.name} does not expect this certificate of machine {name}"
            channel.close(encode_goodbye(reason, is_final=True))
            raise Rejected(reason)
        channel.send(Kind.HELLO, greeting())
        await channel.expect(Kind.HELLO)
    link = Link(channel, name, fingerprint, is_dialer=True)
    channel.hand_over(link, on_link)
    return link


@contextlib.asynccontextmanager
async def _connect(
    address: tuple[str, int], context: ssl.SSLContext
) -> AsyncIterator[tuple[Channel, asyncio.Timeout]]:
    """Connect for a handshake; errors close the connection and get the address."""
    where = join_host_port(*address)
    try:
        async with asyncio.timeout(HANDSHAKE_S) as deadline:
            _, channel = await asyncio.get_running_loop().create_connection(
                Channel, *address, ssl=context, server_hostname=""
            )
            try:
                yield channel, deadline
            except BaseException:
                channel.close()
                raise
    except TimeoutError:
        raise TimeoutError(errno.ETIMEDOUT, f"{where} does not respond") from None
    except ssl.SSLCertVerificationError as error:
        if error.verify_code in _OUTSIDE_VALIDITY:
            raise Rejected(f"{where}: {error.verify_message}; check both hosts' clocks") from None
        raise Rejected(
            f"{where}: not a machine of this cluster ({error.verify_message}); "
            "if the cluster was re-created, join it again"
        ) from None
    except ssl.SSLEOFError, ssl.SSLSyscallError, ssl.SSLZeroReturnError:
        raise ConnectionResetError(errno.ECONNRESET, f"{where} closed the connection") from None
    except (ssl.SSLError, WireError) as error:
        problem = error.reason if isinstance(error, ssl.SSLError) else error
        raise Rejected(f"{where}: not the port of a Podwire machine ({problem})") from None
    except Rejected as error:
        raise Rejected(f"{where}: {error}") from None
