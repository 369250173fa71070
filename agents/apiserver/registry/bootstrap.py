"""Creates the initial objects of a cluster, such as namespaces and the ``kubernetes`` Service."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.apiserver.storage.cache import object_key
from podwire.emulator.kube.apimachinery.convert import to_storage
from podwire.emulator.kube.apimachinery.kinds.apiextensions.customresourcedefinition import (
    KIND as CUSTOM_RESOURCE_DEFINITION,
)
from podwire.emulator.kube.apimachinery.kinds.core.configmap import KIND as CONFIG_MAP
from podwire.emulator.kube.apimachinery.kinds.core.endpoints import KIND as ENDPOINTS
from podwire.emulator.kube.apimachinery.kinds.core.namespace import KIND as NAMESPACE
from podwire.emulator.kube.apimachinery.kinds.discovery.endpointslice import KIND as ENDPOINT_SLICE
from podwire.emulator.kube.apimachinery.kinds.scheduling.priorityclass import KIND as PRIORITY_CLASS
from podwire.emulator.kube.apimachinery.kinds.scheduling.priorityclass import SYSTEM_CLASSES
from podwire.emulator.kube.apimachinery.lifecycle import prepare_create
from podwire.emulator.kube.apimachinery.objects import copy_json, dump_json, name_of, namespace_of
from podwire.emulator.kube.apimachinery.resources import Strategy
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.addr import ip_version, parse_address

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from podwire.agents.apiserver.registry.objects import Objects
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType

NAMESPACES: Final = ("default", "kube-system", "kube-public", "kube-node-lease")
# kubernetesservice controller interval.
PERIOD_S: Final = 10.0
_LABELS: Final = {"component": "apiserver", "provider": "kubernetes"}


class _Wanted(NamedTuple):
    """An object that must exist; the top-level fields named in ``own`` are reset to ``obj``'s."""

    resource: ResourceType
    namespace: str
    obj: Object
    own: tuple[str, ...] = ()


async def run(
    objects: Objects,
    services: ResourceType,
    *,
    service_ip: str,
    advertise_ip: str,
    advertise_port: int,
    definitions: Iterable[Mapping[str, Any]] = (),
    trust: Object | None = None,
    others: Iterable[tuple[ResourceType, Mapping[str, Any]]] = (),
) -> None:
    """Create missing objects, and correct the endpoints and ``trust``; may be repeated.

    ``services`` is the kind with the cluster's IP families.  ``trust`` is the ConfigMap for
    extension servers.  The ``others`` are only for a new cluster: controllers care for them.
    """
    await _ensure(objects, [_Wanted(CUSTOM_RESOURCE_DEFINITION, "", dict(x)) for x in definitions])
    wanted = [_Wanted(NAMESPACE, "", {"metadata": {"name": name}}) for name in NAMESPACES]
    for name, (value, description) in SYSTEM_CLASSES.items():
        found = {"metadata": {"name": name}, "value": value, "description": description}
        wanted.append(_Wanted(PRIORITY_CLASS, "", found))
    wanted += api_endpoints(advertise_ip, advertise_port)
    if trust is not None:
        wanted.append(_Wanted(CONFIG_MAP, "kube-system", copy_json(trust), ("data",)))
    if not objects.bucket(NAMESPACE).entries:
        more = ((kind, dict(obj)) for kind, obj in others)
        first = (_Wanted(kind, namespace_of(obj), obj) for kind, obj in more)
        await _write_together(objects, [*wanted, *first])
    await _ensure(objects, (each for each in wanted if each.resource is NAMESPACE))
    service = {
        "metadata": {"name": "kubernetes", "labels": dict(_LABELS)},
        "spec": {
            "type": "ClusterIP",
            "clusterIP": service_ip,
            "sessionAffinity": "None",
            "ports": [
                {"name": "https", "protocol": "TCP", "port": 443, "targetPort": advertise_port}
            ],
        },
    }
    await _ensure(objects, [*wanted, _Wanted(services, "default", service)])


def api_endpoints(ip: str, port_number: int) -> list[_Wanted]:
    """The Endpoints and the EndpointSlice of the Service ``kubernetes``."""
    port = {"name": "https", "port": port_number, "protocol": "TCP"}
    mark = {"endpointslice.kubernetes.io/skip-mirror": "true"}
    endpoints = {
        "metadata": {"name": "kubernetes", "labels": mark},
        "subsets": [{"addresses": [{"ip": ip}], "ports": [port]}],
    }
    endpoint_slice = {
        "metadata": {
            "name": "kubernetes",
            "labels": {"kubernetes.io/service-name": "kubernetes"},
        },
        "addressType": f"IPv{ip_version(parse_address(ip))}",
        "endpoints": [{"addresses": [ip], "conditions": {"ready": True}}],
        "ports": [dict(port)],
    }
    return [
        _Wanted(ENDPOINTS, "default", endpoints, ("subsets",)),
        _Wanted(ENDPOINT_SLICE, "default", endpoint_slice, ("endpoints", "ports")),
    ]


async def _write_together(objects: Objects, wanted: Iterable[_Wanted]) -> None:
    """Create the objects in one transaction, which is faster; none of them if one exists."""
    items = []
    for resource, namespace, obj, _ in wanted:
        new = copy_json(obj)
        # An object with a status is complete.  Its schema would load CEL in every cluster.
        complete = Strategy(has_generation=resource.strategy.has_generation, has_first_status=True)
        kind = resource._replace(strategy=complete) if "status" in obj else resource
        prepare_create(kind, new, namespace=namespace, now=objects.now(), rng=objects.rng)
        key = object_key(resource.directory, namespace, name_of(new))
        items.append((key, dump_json(to_storage(resource, new))))
    written = await objects.store.create_all(items)
    if written.done:
        objects.cache.wrote(written.revision)
        await objects.cache.fresh()


async def keep(once: Callable[[], Awaitable[None]], log: logging.Logger) -> None:
    """Create deleted objects again, as the real server's controller does, until cancelled."""
    while True:
        await asyncio.sleep(PERIOD_S)
        try:
            await once()
        except StatusError as error:
            log.warning("cannot reconcile the kubernetes Service: %s; retrying", error)


async def _ensure(objects: Objects, wanted: Iterable[_Wanted]) -> None:
    """Create or correct what is not as wanted; concurrently, since etcd takes longest."""
    await asyncio.gather(*(_write(objects, each) for each in wanted if not _exists(objects, each)))


def _exists(objects: Objects, wanted: _Wanted) -> bool:
    resource, namespace, obj, own = wanted
    found = objects.peek(resource, namespace, obj["metadata"]["name"])
    return found is not None and all(found.get(key) == obj[key] for key in own)


async def _write(objects: Objects, wanted: _Wanted) -> None:
    resource, namespace, obj, own = wanted
    name = obj["metadata"]["name"]
    if objects.peek(resource, namespace, name) is None:
        try:
            # The object may be the configuration's, and ``create`` modifies it.
            await objects.create(resource, copy_json(obj), namespace)
        except StatusError as error:
            if error.reason != "AlreadyExists":
                raise
        return

    def correct(old: Object) -> Object:
        return {**old, **{key: obj[key] for key in own}}

    await objects.modify(resource, namespace, name, correct)
