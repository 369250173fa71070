"""A DNS server in one process: a Corefile, some objects, and queries."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

import dns.rcode
import dns.rdatatype

from podwire.emulator.userland.dns.core.cluster import ClusterNames
from podwire.emulator.userland.dns.core.corefile import parse_corefile
from podwire.emulator.userland.dns.core.message import Client, Reply, Request
from podwire.emulator.userland.dns.core.server import DnsServer, Environment, build_server

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.userland.dns.core.message import Exchange

CLIENT = Client("10.244.1.9", 40000, "udp")
NOW = 1_800_000_000.0
KUBERNETES = """
.:53 {
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        pods insecure
        ttl 30
    }
}
"""


def _no_file(path: str) -> str:
    raise FileNotFoundError(path)


class DnsResponse:
    """The response to a query: ``text`` has a line for each record, as dig prints them."""

    def __init__(self, reply: Reply) -> None:
        self.reply = reply
        self.rcode = dns.rcode.to_text(dns.rcode.Rcode(reply.rcode))

    @property
    def answer(self) -> list[str]:
        return _lines(self.reply.answer)

    @property
    def authority(self) -> list[str]:
        return _lines(self.reply.authority)

    @property
    def additional(self) -> list[str]:
        return _lines(self.reply.additional)


def _lines(records: list[Any]) -> list[str]:
    return [
        f"{record.name} {record.ttl} {dns.rdatatype.to_text(record.data.rdtype)} {record.data}"
        for record in records
    ]


class NameServer:
    """The plugins of a Corefile; ``elsewhere`` handles their queries to other servers."""

    def __init__(
        self,
        corefile: str = KUBERNETES,
        *,
        files: Mapping[str, str] | None = None,
        elsewhere: Callable[[Exchange], Reply | None] = lambda _: None,
    ) -> None:
        self.names = ClusterNames()
        self.log: list[str] = []
        self.now = NOW
        self.synced = True
        self._elsewhere = elsewhere
        known = files or {}

        def read(path: str) -> str:
            return known[path] if path in known else _no_file(path)

        self.server: DnsServer = build_server(
            parse_corefile(
                corefile, "Corefile", env={}, read=read, listdir=lambda _: [], log=self.log.append
            ),
            Environment(
                env={},
                read=read,
                log=self.log.append,
                now=lambda: self.now,
                rng=random.Random(1),
                cluster=self.names,
                is_synced=lambda: self.synced,
            ),
        )

    def ask(self, name: str, kind: str = "A", *, port: int = 53) -> DnsResponse:
        """Query a fully qualified name."""
        asked = name if name.endswith(".") else f"{name}."
        number = int(dns.rdatatype.from_text(kind))
        request = Request(asked.lower(), asked, number, 1, CLIENT, self.now, id=7)
        handling = self.server.ports["::", port].answer(request)
        reply: Reply | None = None
        exchange = None
        try:
            while True:
                exchange = next(handling) if exchange is None else handling.send(reply)
                reply = self._elsewhere(exchange)
        except StopIteration as done:
            return DnsResponse(done.value)

    def add_service(self, name: str, ip: str = "", namespace: str = "default", **spec: Any) -> None:
        """Add a Service; ``ip`` "None" makes it headless."""
        self.add_namespace(namespace)
        ports = spec.pop("ports", [{"name": "http", "port": 80}])
        document = {"clusterIP": ip, "ports": ports, **spec}
        meta = {"name": name, "namespace": namespace}
        self.names.service_changed(None, {"metadata": meta, "spec": document})

    def add_endpoints(
        self,
        service: str,
        *endpoints: Mapping[str, Any],
        namespace: str = "default",
        port: int = 8080,
    ) -> None:
        """Add the EndpointSlice of a Service."""
        labels = {"kubernetes.io/service-name": service}
        self.names.slice_changed(
            None,
            {
                "metadata": {"name": f"{service}-x", "namespace": namespace, "labels": labels},
                "endpoints": list(endpoints),
                "ports": [{"name": "http", "port": port}],
            },
        )

    def add_namespace(self, name: str) -> None:
        self.names.namespace_changed(None, {"metadata": {"name": name}})
