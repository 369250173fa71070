"""What a probe does as the client's programs would: look up a name, and request a URL."""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
from typing import TYPE_CHECKING, Final, Literal

import dns.rcode

from podwire.agents.node.control.probing.marked_client import MarkedClient
from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_head import split_message
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.tls.support import HAS_TLS, NO_TLS
from podwire.emulator.host.control.node_messages import Backends
from podwire.emulator.kube.client.meta import pod_ips
from podwire.emulator.userland.dns.core.lookup import LookupFailedError, addresses
from podwire.emulator.userland.dns.core.rdata import CNAME
from podwire.emulator.userland.dns.core.resolv_conf import candidates, parse_resolv_conf
from podwire.emulator.userland.dns.exchange import StubClient
from podwire.emulator.userland.dns.queries import query

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.emulator.host.control.node_messages import LookupOutcome, RequestOutcome, Url
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.userland.dns.core.message import Reply
    from podwire.emulator.userland.dns.resolver import Resolver

# How much of a response is read, and for how long; a stream never ends.
MAX_BODY_BYTES: Final = 256 * 1024
BODY_TIMEOUT_S: Final = 0.5
# How much of a body, and of the target of a redirect, the caller gets.
MAX_EXCERPT_BYTES: Final = 2048
# A longer Content-Length exceeds every body that is read.
MAX_LENGTH_DIGITS: Final = 18
_CONTROLLER: Final = "nginx-ingress-controller"
_STATUS_LINE: Final = re.compile(rb"HTTP/\d(?:\.\d)? (\d{3})([ -~]{0,64})")
_WITHOUT_BODY: Final = re.compile(rb"\S+ (?:1\d\d|204|304)")

_Interruption = Literal["stalled", "closed", "reset"]


def from_hosts(resolver: Resolver, name: str, version: int) -> list[str]:
    """Return the addresses of an IP version that the hosts file has for a name."""
    return resolver.for_process({}, version=version).from_hosts(name)


async def look_up(
    resolver: Resolver, name: str, timeout_s: float, version: int = 4, ids: Sequence[bytes] = ()
) -> LookupOutcome:
    """Resolve a name; a query that no server answers ends the search.

    The ``ids``, if given, are those of the queries for IPv4 and IPv6 addresses.
    """
    config = parse_resolv_conf(resolver.resolv_conf())
    outcome: LookupOutcome = {
        "source": "hosts",
        "addresses": from_hosts(resolver, name, version),
        "aliases": [],
        "error": "",
        "servers": list(config.nameservers),
        "search": list(config.search),
        "question": candidates(name, config, resolver.libc)[0],
        "duration_s": 0.0,
        "versions": _versions(resolver, from_hosts(resolver, name, 0)),
        "is_tcp": False,
    }
    if outcome["addresses"]:
        return outcome
    outcome["source"], outcome["error"] = "dns", "NXDOMAIN" if config.nameservers else "unreachable"
    clock = asyncio.get_running_loop().time
    began, silences, tcp_error = clock(), 0, ""
    resolution = addresses(name, config, resolver.libc, resolver.rng)
    network = resolver.network
    client = MarkedClient(network, ids) if ids else StubClient(network, is_probe=True)
    try:
        async with asyncio.timeout(timeout_s):
            step = next(resolution)
            while silences < len(config.nameservers) * config.attempts:
                asked_at = clock()
                if step.tcp:
                    outcome["is_tcp"] = True
                replies = await query(client, step)
                reply = replies[0]
                silences = silences + 1 if reply is None else 0
                if reply is None or replies[-1] is None:
                    is_early = clock() - asked_at < step.timeout_s / 2
                    outcome["error"] = "unreachable" if is_early else "timeout"
                    tcp_error = outcome["error"] if step.tcp else tcp_error
                else:
                    _note(outcome, reply)
                step = resolution.send(replies)
    except StopIteration as done:
        # Both queries were sent, as by most programs.
        found = [each for each in done.value.addresses if (":" in each) == (version == 6)]
        outcome["addresses"], outcome["error"] = found, "" if found else "NODATA"
        outcome["question"] = f"{done.value.name}."
        outcome["versions"] = outcome["versions"] or _versions(resolver, done.value.addresses)
    except TimeoutError:
        outcome["error"] = "timeout"
    except LookupFailedError:
        # The replies have the reason, unless only the retry of a truncated one has failed.
        outcome["error"] = tcp_error or outcome["error"]
    outcome["duration_s"] = clock() - began
    return outcome


def _versions(resolver: Resolver, found: Sequence[str]) -> list[int]:
    ordered = resolver.network.sort_addresses(found, resolver.libc)
    return [*dict.fromkeys(6 if ":" in each else 4 for each in ordered)]


def _note(outcome: LookupOutcome, reply: Reply) -> None:
    """Keep the aliases and the error of a reply."""
    aliases = [each.data.to_text().rstrip(".") for each in reply.answer if each.type == CNAME]
    outcome["aliases"] = aliases or outcome["aliases"]
    code = dns.rcode.Rcode(reply.rcode)
    outcome["error"] = "NODATA" if code == dns.rcode.NOERROR else dns.rcode.to_text(code)


async def request(
    network: StackNetwork,
    address: tuple[str, int],
    head: bytes,
    server_name: str,
    *,
    insecure: bool,
    timeout_s: float,
) -> RequestOutcome:
    """Send an HTTP request, over TLS if there is a ``server_name``, and read the status."""
    context = None
    if server_name and not HAS_TLS:  # a failed handshake would be blamed on the server
        raise UsageError(f"{NO_TLS}; trace HOST:{address[1]} to test the connection without it")
    if server_name:
        # Like curl in a container, it trusts no authority of the cluster.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if insecure:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        async with asyncio.timeout(timeout_s) as deadline:
            reader, writer = await network.open_connection(
                *address, ssl=context, server_hostname=server_name or None
            )
            with contextlib.closing(writer):
                writer.write(head)
                line = await reader.readline()
                deadline.reschedule(None)
                certificate_names = _certificate_names(writer.get_extra_info("ssl_object"))
                data, interruption = line, None
                if _STATUS_LINE.match(line):
                    data, interruption = await _read_response(reader, line, timeout_s)
    except TimeoutError:
        return _failure("timeout", f"no HTTP response within {timeout_s:g} s")
    except ssl.SSLCertVerificationError as error:
        failure = _failure("tls-error", f"TLS error: certificate: {error.verify_message}")
        return {**failure, "tls_reason": error.reason, "verify_message": error.verify_message}
    except ssl.SSLError as error:
        reason = (error.reason or "handshake failed").lower().replace("_", " ")
        return {**_failure("tls-error", f"TLS error: {reason}"), "tls_reason": error.reason or ""}
    except ConnectionRefusedError:
        return _failure("refused", "response: Connection refused")
    except OSError as error:
        reason = (
            linux.reason(error) if linux.errno_of(error) else "the server closed the connection"
        )
        return _failure("tls-error" if context else "http-error", f"no HTTP response: {reason}")
    except ValueError:  # the line is too long
        return _failure("http-error", "no HTTP response: the reply is not HTTP")
    found = _STATUS_LINE.match(line)
    if found is None:
        reason = "the reply is not HTTP" if line else "the server closed the connection"
        return _failure("http-error", f"no HTTP response: {reason}")
    status = int(found[1])
    text = f"response: HTTP {status}{found[2].decode().rstrip()}"
    if interruption and status < 500:
        if interruption == "stalled":
            stall = f"after status {status}, the body stalls for {timeout_s:g} s"
            return _failure("timeout", f"no complete HTTP response ({stall})")
        loss = f"the connection is {interruption} during the transfer"
        return _failure("http-error", f"{text}, but {loss}")
    response_head, body = split_message(data)
    return {
        "result": "http-error" if status >= 500 else "ok",
        "text": text,
        "status": status,
        "tls_reason": "",
        "verify_message": "",
        "location": printable(response_head.get("Location")[:MAX_EXCERPT_BYTES]),
        "body": (body or b"")[:MAX_EXCERPT_BYTES].decode(errors="replace"),
        "certificate_names": certificate_names,
    }


def controller_backends(
    kubelet: Kubelet, server: tuple[str, int], urls: Sequence[Url]
) -> Backends | None:
    """Return the backends of the Ingress controller that listens at ``server``, or None."""
    for worker in kubelet.workers.values():
        own = pod_ips(worker.pod.obj)
        for container in worker.containers.values() if server[0] in own else ():
            if any(word.endswith(_CONTROLLER) for word in container.argv):
                from podwire.emulator.userland.ingress.backends import backends

                if found := backends(container.files, server, urls):
                    namespace, pod = worker.pod.namespace, worker.pod.name
                    return Backends(namespace=namespace, pod=pod, addresses=[*own], backends=found)
    return None


async def _read_response(
    reader: asyncio.StreamReader, status_line: bytes, timeout_s: float
) -> tuple[bytes, _Interruption | None]:
    """Return the start of a response, and what keeps its body from reaching its stated length."""
    data = status_line
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BODY_TIMEOUT_S):
                while len(data) < MAX_BODY_BYTES and (more := await reader.read(MAX_BODY_BYTES)):
                    data += more
        if len(data) >= MAX_BODY_BYTES or not _is_incomplete(data):
            return data, None
        # A body that still makes progress is only slow.
        async with asyncio.timeout(timeout_s):
            if more := await reader.read(MAX_BODY_BYTES):
                return data + more, None
        interruption: _Interruption = "closed"
    except TimeoutError:
        interruption = "stalled"
    except OSError:
        interruption = "reset"
    return data, interruption if _is_incomplete(data) else None


def _is_incomplete(response: bytes) -> bool:
    """Return whether the body of a response is shorter than its Content-Length."""
    head, body = split_message(response)
    if body is None or head.get("Transfer-Encoding") or _WITHOUT_BODY.match(response):
        return False
    length = head.get("Content-Length")[:MAX_LENGTH_DIGITS]
    return length.isdecimal() and len(body) < int(length)


def _certificate_names(connection: ssl.SSLObject | None) -> list[str]:
    """Return the DNS names for which a TLS server's certificate is valid."""
    certificate = connection.getpeercert(binary_form=True) if connection else None
    if not certificate:
        return []
    from podwire.emulator.base.tls.certificates import dns_names

    return dns_names(certificate)


def _failure(result: str, text: str) -> RequestOutcome:
    return {
        "result": result,
        "text": text,
        "status": 0,
        "tls_reason": "",
        "verify_message": "",
        "location": "",
        "body": "",
        "certificate_names": [],
    }
