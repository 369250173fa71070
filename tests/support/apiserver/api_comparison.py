"""Sends the same object to two API servers, and describes how their responses differ."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import threading
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tests.support.apiserver.api_servers import api_server
from tests.support.apiserver.real_apiserver import START_S, Client

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.apiserver.real_apiserver import Response

Obj = dict[str, Any]

NAMESPACE: Final = "compared"
_NETWORKING: Final = "/apis/networking.k8s.io/v1"
_FLOW_CONTROL: Final = "/apis/flowcontrol.apiserver.k8s.io/v1"
COLLECTIONS: Final = {
    "Service": f"/api/v1/namespaces/{NAMESPACE}/services",
    "Endpoints": f"/api/v1/namespaces/{NAMESPACE}/endpoints",
    "Pod": f"/api/v1/namespaces/{NAMESPACE}/pods",
    "EndpointSlice": f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices",
    "NetworkPolicy": f"{_NETWORKING}/namespaces/{NAMESPACE}/networkpolicies",
    "Ingress": f"{_NETWORKING}/namespaces/{NAMESPACE}/ingresses",
    "IPAddress": f"{_NETWORKING}/ipaddresses",
    "ServiceCIDR": f"{_NETWORKING}/servicecidrs",
    "FlowSchema": f"{_FLOW_CONTROL}/flowschemas",
    "PriorityLevelConfiguration": f"{_FLOW_CONTROL}/prioritylevelconfigurations",
}
# What each server chooses for itself.
_IDENTITY: Final = ("uid", "resourceVersion", "creationTimestamp", "managedFields")
# The one intended difference: an ambiguous address is stored as what upstream takes it to mean.
_DISAMBIGUATED: Final = {
    "010.001.2.3": "10.1.2.3",
    "10.096.0.52": "10.96.0.52",
    "::ffff:1.2.3.4": "1.2.3.4",
    "010.0.0.0/8": "10.0.0.0/8",
    "10.0.0.0/08": "10.0.0.0/8",
    "::ffff:10.1.0.0/112": "10.1.0.0/16",
}
_ALLOCATED: Final = "<allocated>"


@contextlib.contextmanager
def our_api_server(directory: Path, ip_family: str = "ipv4", **settings: Any) -> Iterator[Client]:
    """Run ``api_server`` in a thread, for synchronous tests."""
    started: Future[Client] = Future()
    done = threading.Event()

    async def serve() -> None:
        async with api_server(directory, ip_family=ip_family, **settings) as server:
            started.set_result(Client(server.port, server.pki.ca))
            await asyncio.to_thread(done.wait)

    thread = threading.Thread(target=lambda: asyncio.run(serve()))
    thread.start()
    try:
        with contextlib.closing(started.result(START_S)) as client:
            yield client
    finally:
        done.set()
        thread.join()


class Servers(NamedTuple):
    """Podwire's API server and the real one."""

    ours: Client
    real: Client

    def prepare(self) -> None:
        """Create what controllers would."""
        account = {"metadata": {"name": "default"}, "automountServiceAccountToken": False}
        for client in self:
            client.send("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
            client.send("POST", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", account)

    def create(self, kind: str, obj: Obj) -> list[str]:
        """The differences in a dry run of a creation."""
        path = f"{COLLECTIONS[kind]}?dryRun=All"
        ours, real = (outcome(each.send("POST", path, obj), obj) for each in self)
        return list(differences(ours, real))

    def update(self, kind: str, old: Obj, changes: list[tuple[str, Obj]]) -> list[str]:
        """Store ``old``; the differences in a dry run of each change (PUT or PATCH) of it."""
        path, found = f"{COLLECTIONS[kind]}/{old['metadata']['name']}", []
        try:
            stored = [each.send("POST", COLLECTIONS[kind], old) for each in self]
            assert [each.status for each in stored] == [201, 201], stored
            for method, body in changes:
                sent = (each.send(method, f"{path}?dryRun=All", body) for each in self)
                ours, real = (outcome(each, [old, body]) for each in sent)
                found += [f"{method} {body}: {each}" for each in differences(ours, real)]
        finally:
            for each in self:
                each.send("DELETE", path)
        return found


def outcome(response: Response, sent: Any) -> Obj:
    """The status with the causes' fields and types, or the object without what is random."""
    body = copy.deepcopy(response.body)
    if response.status >= 300:
        causes = (body.get("details") or {}).get("causes") or ()
        fields = {f"{each['field']} {each['reason']}": True for each in causes if "field" in each}
        return {"status": response.status, "causes": fields}
    for key in _IDENTITY:
        body["metadata"].pop(key, None)
    if body["kind"] == "Service":
        _hide_allocated(body["spec"], {*_values(sent), *_DISAMBIGUATED.values()})
    return {"status": response.status, "object": body}


def _values(value: Any) -> Iterator[Any]:
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _values(each)
    else:
        yield value


def _hide_allocated(spec: Obj, named: set[Any]) -> None:
    """Replace the addresses and node ports that no request has named."""

    def hidden(value: Any) -> Any:
        if not value or value in named:
            return value
        return f"{_ALLOCATED} IPv6" if ":" in str(value) else _ALLOCATED

    for holder in (spec, *spec.get("ports", ())):
        for key in holder.keys() & {"clusterIP", "nodePort", "healthCheckNodePort"}:
            holder[key] = hidden(holder[key])
    if "clusterIPs" in spec:
        spec["clusterIPs"] = [hidden(each) for each in spec["clusterIPs"]]


def differences(ours: Any, real: Any, where: str = "") -> Iterator[str]:
    """Each place at which two JSON values differ."""
    if isinstance(ours, dict) and isinstance(real, dict):
        for key in sorted(ours.keys() | real.keys()):
            yield from differences(ours.get(key, "-"), real.get(key, "-"), f"{where}/{key}")
    elif isinstance(ours, list) and isinstance(real, list) and len(ours) == len(real):
        for i, pair in enumerate(zip(ours, real, strict=True)):
            yield from differences(*pair, f"{where}[{i}]")
    elif ours != real and _DISAMBIGUATED.get(str(real), real) != ours:
        yield f"{where}: ours {ours!r}, real {real!r}"
