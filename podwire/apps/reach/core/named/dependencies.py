"""Finds the Services that workloads name, and how certain it is that they connect to them.

Charts often give all their components one configuration, of which each uses a part.  An address in
it shows only that at least one of them connects.  A ``Dependency`` therefore has a group of
clients, which is a single workload unless the setting is shared.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.named.settings import Settings
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping

    from podwire.apps.reach.core.named.addresses import Address
    from podwire.apps.reach.core.named.settings import ConfigMap, Mention
    from podwire.emulator.kube.apimachinery.objects import Object

# From so many workloads with the same image and setting, a template has copied it to all of them.
MIN_COPIES: Final = 3
# The pod itself, and the values of switches such as ``USE_HOSTNAME``.
_NO_SERVICES: Final = ("localhost", "true", "false", "yes", "no", "on", "off", "none", "auto")


class Client(NamedTuple):
    """A workload with the spec of its pods; ``origin`` is its ``FILE:LINE``."""

    name: str
    namespace: str
    spec: Object
    origin: str


class Target(NamedTuple):
    """A port of a Service, or of the pod with a host name behind a headless Service."""

    namespace: str
    service: str
    port: int
    pod: str = ""


class Dependency(NamedTuple):
    """A target that at least one of some workloads must reach; the flags are an ``Address``'s."""

    target: Target
    # The place that names the target, for each workload.
    places: Mapping[str, str]
    is_evident: bool
    is_doubtful: bool
    has_default_port: bool
    # The Service's ports in URLs with another scheme, if each of the places has them too.
    alternatives: frozenset[int]
    has_host_label: bool


class _Use(NamedTuple):
    client: str
    place: str
    mention: Mention


def resolve(
    host: str, namespace: str, services: Collection[tuple[str, str]], domain: str
) -> tuple[str, str, str] | None:
    """Return the namespace, the Service and the pod that a host name means in a namespace.

    In the namespace ``shop``, ``api.shop`` could also be a pod of the Service ``shop``.  Such a pod
    hardly exists, so a Service is preferred.
    """
    suffix = f".svc.{domain}"
    candidates = [f"{host}.{namespace}{suffix}", f"{host}{suffix}", f"{host}.{domain}", host]
    if host.endswith("."):
        candidates = [host.removesuffix(".")]
    meanings = []
    for name in candidates:
        labels = name.removesuffix(suffix).split(".")
        if name.endswith(suffix) and len(labels) in (2, 3):
            *pod, service, its_namespace = labels
            if (its_namespace, service) in services:
                meanings.append((its_namespace, service, "".join(pod)))
    return min(meanings, key=lambda meaning: bool(meaning[2]), default=None)


def dependencies(
    clients: Iterable[Client],
    config_maps: Mapping[str, Mapping[str, ConfigMap]],
    services: Collection[tuple[str, str]],
    domain: str,
) -> list[Dependency]:
    """Return what workloads need; ConfigMaps and Services are by namespace and name."""
    groups: dict[tuple[Target, bool, Hashable], list[_Use]] = defaultdict(list)
    urls: dict[tuple[str, str], set[Address]] = defaultdict(set)
    for client, container, mention in _all_mentions(clients, config_maps):
        namespace = client.namespace
        if named := resolve(mention.address.host, namespace, services, domain):
            target = Target(named[0], named[1], mention.address.port, pod=named[2])
            source = namespace, _source(client, container, mention)
            use = _Use(client.name, _place(client, container, mention), mention)
            groups[target, mention.address.is_doubtful, source].append(use)
            if mention.address.scheme:
                urls[use.place, mention.address.host].add(mention.address)

    found = []
    for (target, is_doubtful, _), uses in groups.items():
        for group in _sharing(uses):
            places = {use.client: use.place for use in reversed(group)}
            is_evident = any(use.mention.address.is_evident for use in group)
            has_default_port = all(use.mention.address.has_default_port for use in group)
            has_host_label = any(use.mention.address.has_host_label for use in group)
            places = dict(sorted(places.items()))
            others = frozenset.intersection(*(_alternatives(use, urls) for use in group))
            found.append(
                Dependency(
                    target,
                    places,
                    is_evident,
                    is_doubtful,
                    has_default_port,
                    others,
                    has_host_label,
                )
            )
    return found


def unknown_hosts(
    clients: Iterable[Client],
    config_maps: Mapping[str, Mapping[str, ConfigMap]],
    services: Collection[tuple[str, str]],
    domain: str,
) -> dict[tuple[str, str], dict[str, str]]:
    """Return the evident hosts that match no Service, by the clients' namespace and the host.

    Each has the place that names it, for each workload.  A host may be outside the cluster.
    """
    unknown: dict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    for client, container, mention in _all_mentions(clients, config_maps):
        address, host = mention.address, mention.address.host
        if address.is_doubtful or not (address.is_evident or address.has_host_label):
            continue
        if host in _NO_SERVICES or host.replace(".", "").isdigit():
            continue
        if not resolve(host, client.namespace, services, domain):
            place = _place(client, container, mention)
            unknown[client.namespace, host].setdefault(client.name, place)
    return unknown


def _all_mentions(
    clients: Iterable[Client], config_maps: Mapping[str, Mapping[str, ConfigMap]]
) -> Iterator[tuple[Client, Object, Mention]]:
    settings: dict[str, Settings] = {}
    for client in clients:
        namespace = client.namespace
        if namespace not in settings:
            settings[namespace] = Settings(namespace, config_maps.get(namespace, {}))
        for container, mention in _mentions(client, settings[namespace]):
            yield client, container, mention


def _alternatives(use: _Use, urls: Mapping[tuple[str, str], set[Address]]) -> frozenset[int]:
    """Return the ports of the URLs that have the place and host of a URL, but another scheme."""
    address = use.mention.address
    if not address.scheme:
        return frozenset()
    neighbors = urls[use.place, address.host]
    return frozenset(url.port for url in neighbors if url.scheme != address.scheme)


def _mentions(client: Client, settings: Settings) -> Iterator[tuple[Object, Mention]]:
    """Yield the addresses of each container, except those that ``hostAliases`` redirects."""
    aliases = set()
    for alias in items(client.spec, "hostAliases"):
        aliases.update(items(alias, "hostnames"))
    for container in (*items(client.spec, "containers"), *items(client.spec, "initContainers")):
        for mention in settings.mentions(container, client.spec):
            if mention.address.host not in aliases:
                yield container, mention


def _source(client: Client, container: Object, mention: Mention) -> Hashable:
    """Return a value that is equal for the mentions that may come from one shared setting."""
    if mention.is_wholesale:
        return mention.key
    if mention.key:
        return client.name  # It has chosen this key.
    return container.get("image"), mention.setting


def _sharing(uses: list[_Use]) -> Iterable[list[_Use]]:
    """Return the uses of one source as one group if it is shared, or else by workload."""
    by_client: dict[str, list[_Use]] = defaultdict(list)
    for use in uses:
        by_client[use.client].append(use)
    if uses[0].mention.is_wholesale or len(by_client) >= MIN_COPIES:
        return [uses]
    return by_client.values()


def _place(client: Client, container: Object, mention: Mention) -> str:
    place = f"container {container.get('name')} ({client.origin}) names it in {mention.setting}"
    return f"{place}, from {mention.key}" if mention.key else place
