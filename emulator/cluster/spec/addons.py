"""Reads ``addons``: the optional components of a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.emulator.cluster.spec.fields import Fields


class Addons(NamedTuple):
    """The add-ons of a cluster."""

    # The IngressClasses "podwire" and "nginx", and a controller for the first Ingress.
    ingress: bool = True
    # False: metrics.k8s.io is served only while it has an APIService, as metrics-server creates.
    metrics: bool = True
    # The name of the default StorageClass.
    storage_class: str = "local-path"


DEFAULT_ADDONS: Final = Addons()


def read_addons(fields: Fields) -> Addons:
    """Read the mapping; raises UsageError."""
    addons = Addons(
        fields.boolean("ingress", DEFAULT_ADDONS.ingress),
        fields.boolean("metrics", DEFAULT_ADDONS.metrics),
        fields.text("storageClass", DEFAULT_ADDONS.storage_class),
    )
    fields.refuse_unknown()
    if addons.storage_class != DEFAULT_ADDONS.storage_class:
        from podwire.emulator.kube.apimachinery.names import dns1123_subdomain

        for problem in dns1123_subdomain(addons.storage_class):
            raise UsageError(f"{fields.path('storageClass')}: {addons.storage_class!r}: {problem}")
    return addons
