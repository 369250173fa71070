"""The lookups with which a replica of CoreDNS is checked, and the results that they should have."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.userland.dns.core.cluster import is_address
from podwire.emulator.userland.dns.core.resolv_conf import ResolvConf, candidates, parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.host.control.dns_review import DnsRequest
    from podwire.emulator.userland.dns.core.cluster import ClusterNames, Service

# The Services that each resolver looks up by their short names; all would make the cost quadratic.
MAX_SAMPLES: Final = 4


class Check(NamedTuple):
    """A name that a program looks up; ``service`` is None if it is not that of a Service."""

    name: str
    config: ResolvConf
    libc: str
    # The complete name that should decide the result.
    question: str
    service: Service | None = None
    addresses: frozenset[str] = frozenset()
    has_endpoints: bool = False
    # Whether it is wrong to get no address, as it always is for a Service with endpoints.
    must_resolve: bool = False
    # One of the pods that have the resolver, and its ``settings_time``.
    namespace: str = ""
    pod: str = ""
    settings_time: float | None = None


def absolute_check(name: str) -> Check:
    """Return the lookup of a complete name, without any expectation."""
    return Check(name, ResolvConf(), "glibc", name)


def full_name(service: str, namespace: str, host: str = "", *, domain: str) -> str:
    """Return the name of a Service, or of one of its endpoints."""
    return f"{host}.{service}.{namespace}.svc.{domain}".removeprefix(".")


def checks(
    request: DnsRequest, names: ClusterNames, served: ClusterNames | None = None
) -> Iterator[Check]:
    """Yield the request's name; or each Service's full name, and samples for each resolver.

    The full names that ``served`` has with the same records are left out.
    """
    domain = request["domain"]
    samples: dict[str, list[str]] = {}
    for space, service in () if request["name"] else names.services:
        samples.setdefault(space, []).append(service)
        if served and _records(served, space, service) == _records(names, space, service):
            continue
        for host in dict.fromkeys(("", *(e.hostname for e in names.endpoints(space, service)))):
            name = full_name(service, space, host, domain=domain)
            yield _check(f"{name}.", ResolvConf(), "glibc", names, domain)
    for resolver in request["resolvers"]:
        space, config = resolver["namespace"], parse_resolv_conf(resolver["resolv_conf"])
        asked = [request["name"] or "kubernetes.default"]
        for service in samples.get(space, ())[:MAX_SAMPLES]:
            asked += (service, f"{service}.{space}", full_name(service, space, domain=domain))
        for name in asked:
            yield _check(name, config, resolver["libc"], names, domain)._replace(
                namespace=space,
                pod=resolver["pods"][0],
                settings_time=resolver["settings_time"],
            )


def _records(names: ClusterNames, space: str, service: str) -> object:
    own = names.services.get((space, service))
    endpoints = {(each.ip, each.hostname) for each in names.endpoints(space, service)}
    return space in names.namespaces, own, endpoints


def _check(name: str, config: ResolvConf, libc: str, names: ClusterNames, domain: str) -> Check:
    """Expect the addresses of the first search name that belongs to a Service."""
    for question in candidates(name.lower(), config, libc):
        host, label, space = ["", "", *question.removesuffix(f".svc.{domain}.").rsplit(".", 2)][-3:]
        service = names.services.get((space, label))
        if service is None or service.is_alias_of_address:
            continue
        ready = [each.ip for each in names.endpoints(space, label) if host in ("", each.hostname)]
        if (ready or not host) and all(map(is_address, ready)):
            addresses = frozenset(ready if host else service.addresses or ready)
            return Check(name, config, libc, question, service, addresses, bool(ready))
    return Check(name, config, libc, f"{name.lower().removesuffix('.')}.")
