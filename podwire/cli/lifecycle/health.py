"""Health checks for ``status`` and ``nodes``: a stopped or stuck process does not respond."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast
from urllib.parse import urlsplit

from podwire.cluster.client.storage_health import RESPONSE_TIMEOUT_S, etcd_faults
from podwire.cluster.state.contents import PKI
from podwire.cluster.state.sockets import machine_socket
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.tls.failures import tls_failure_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.sharing import SharingClient
from podwire.emulator.host.control.supervisor_messages import describe_outage, program_outages_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.host.control.supervisor_messages import ComponentStatus

# A request for /health would make etcd import a web server, which costs half a second and 15 MB.
# So etcd is probed with the HTTP/2 preface and empty SETTINGS (RFC 9113 section 3.4).
_HTTP2_GREETING: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
# What is copied from a node's answer.
_NODE_FIELDS: Final = ("faults", "network_status", "dns_service", "external_services")


async def check_health(components: Iterable[ComponentStatus]) -> None:
    """Probe all ready components concurrently and set their ``responding`` and ``ready``.

    ``components`` are from the supervisor's status.  A node is probed at its ``control`` socket,
    the control plane at its ``server``, etcd at the first of its ``endpoints``.  A node also gets
    its current problems (``faults``) and the status of its pod network (``network_status``).
    """
    ready = [component for component in components if component.get("ready")]
    # The nodes of another machine are probed by its supervisor, with one call.
    groups: dict[str, list[ComponentStatus]] = {}
    for each in ready:
        groups.setdefault(each["machine"] if _is_remote_node(each) else "", []).append(each)
    answers = await asyncio.gather(*map(_probe_group, groups.values()))
    responses = {name: response for group in answers for name, response in group.items()}
    for component in ready:
        response = responses.get(component["name"])
        component["responding"] = component["ready"] = response is not None
        copied = {key: value for key, value in (response or {}).items() if key in _NODE_FIELDS}
        component |= cast("ComponentStatus", copied)


def _is_remote_node(component: ComponentStatus) -> bool:
    return "remote_pid" in component and "control" in component


async def _probe_group(group: list[ComponentStatus]) -> Mapping[str, Mapping[str, object] | None]:
    names = [each["name"] for each in group]
    if not _is_remote_node(group[0]):
        return dict(zip(names, await asyncio.gather(*map(_probe, group)), strict=True))
    address = machine_socket(Path(group[0]["control"]).parent, group[0]["machine"])
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(RESPONSE_TIMEOUT_S + 1), SharingClient(address) as client:
            return await client.probe_nodes(names, _NODE_FIELDS, RESPONSE_TIMEOUT_S)
    return {}


def warn_about_nodes(nodes: list[ComponentStatus], *, are_grouped: bool = False) -> None:
    """Print the current problems of nodes; call it outside an event loop.

    If they ``are_grouped``, the nodes with the same problem share a line.
    """
    asyncio.run(check_health(nodes))
    names: dict[tuple[str, str], list[str]] = {}
    for node in nodes:
        for text in node.get("faults", ()):
            names.setdefault(("" if are_grouped else node["name"], text), []).append(node["name"])
    for (_, text), affected in names.items():
        print(f"warning: {listed(affected, 3)}: {text}", file=sys.stderr, flush=True)


async def check_etcd_writes(etcd: ComponentStatus, control: Path) -> None:
    """Give a responding etcd its ``faults``; with one it rejects writes, and is not ready."""
    if etcd.get("responding") and (faults := await etcd_faults(control)) is not None:
        etcd["faults"], etcd["ready"] = faults, not faults


async def check_api_tls(controlplane: ComponentStatus, directory: str) -> None:
    """Give a ready control plane a fault if clients that trust the cluster's CA reject it."""
    if not controlplane.get("ready"):
        return
    server = urlsplit(controlplane["server"])
    try:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(Path(directory, PKI, "ca.crt"))
    except OSError:
        return  # a directory that only nodes use may have no CA
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(server.hostname, server.port, ssl=context)
        writer.transport.abort()
    except OSError as error:
        if failure := tls_failure_of(error):
            controlplane["faults"] = [*controlplane.get("faults", ()), str(failure)]


def check_programs(controlplane: ComponentStatus) -> None:
    """Give a real control plane a fault for each failed program; with one, it is not ready."""
    for name, outage in program_outages_of(controlplane).items():
        controlplane["faults"] = [*controlplane.get("faults", ()), describe_outage(name, outage)]
        controlplane["ready"] = False


async def _probe(component: ComponentStatus) -> Mapping[str, object] | None:
    """Return a node's status, empty for other components; None if there is no response."""
    response: Mapping[str, object] = {}
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            if "control" in component:
                async with NodeClient(component["control"]) as client:
                    response = await client.status()
            elif "server" in component:
                host = urlsplit(component["server"]).netloc
                await _request(
                    component["server"], f"GET /livez HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
                )
            else:
                await _request(component["endpoints"][0], _HTTP2_GREETING)
    except PodwireError, OSError:
        return None
    return response


async def _request(url: str, request: bytes) -> None:
    """Send a request and wait for the first byte of any response; raises OSError."""
    parts = urlsplit(url)
    context = None
    if parts.scheme == "https":
        # No secret is sent and the answer is not used, so the certificate need not be checked.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, ssl=context)
    try:
        writer.write(request)
        if not await reader.read(1):
            raise ConnectionResetError
    finally:
        writer.close()
