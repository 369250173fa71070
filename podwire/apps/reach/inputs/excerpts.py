"""Reads the few fields that are needed from kinds that are otherwise skipped.

These objects are not validated.  One whose fields are missing or malformed is skipped.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.pod_network.manifests import ManifestKind, Reading
from podwire.apps.reach.core.accounts import TOKEN_ACCOUNT, TOKEN_TYPE
from podwire.apps.reach.inputs.model import is_exported
from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_DEFAULT_CLASS: Final = "ingressclass.kubernetes.io/is-default-class"


def _read_token(secret: Object) -> Reading:
    """Keep the name of a service account's token Secret, and that of its account."""
    name, namespace = secret["metadata"].get("name"), secret["metadata"]["namespace"]
    account = dig(secret, "metadata", "annotations", TOKEN_ACCOUNT)
    if secret.get("type") != TOKEN_TYPE or not _are_strings(name, namespace, account):
        return Reading()
    metadata = {"name": name, "namespace": namespace, "annotations": {TOKEN_ACCOUNT: account}}
    return Reading({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})


def _read_conversion(definition: Object) -> Reading:
    """Keep the Service of a CustomResourceDefinition's conversion webhook, if that is called."""
    versions, conversion = (
        dig(definition, "spec", "versions"),
        dig(definition, "spec", "conversion"),
    )
    has_several_versions = isinstance(versions, list) and len(versions) > 1
    if not has_several_versions or dig(conversion, "strategy") != "Webhook":
        return Reading()
    name = definition["metadata"].get("name")
    service = dig(conversion, "webhook", "clientConfig", "service")
    if not _are_strings(name, dig(service, "namespace"), dig(service, "name")):
        return Reading()
    port = service.get("port")
    if port is not None and not (isinstance(port, int) and 0 < port < 65536):
        return Reading()
    spec = {"conversion": {"webhook": {"clientConfig": {"service": service}}}}
    header = {"apiVersion": definition["apiVersion"], "kind": definition["kind"]}
    return Reading({**header, "metadata": {"name": name}, "spec": spec})


def _read_ingress_class(obj: Object) -> Reading:
    """Keep the controller of a dump's IngressClass, and whether it is the default one."""
    name, controller = obj["metadata"].get("name"), dig(obj, "spec", "controller")
    if not is_exported(obj) or not _are_strings(name, controller):
        return Reading()
    is_default = dig(obj, "metadata", "annotations", _DEFAULT_CLASS) == "true"
    metadata = {"name": name, "annotations": {_DEFAULT_CLASS: str(is_default).lower()}}
    header = {"apiVersion": obj["apiVersion"], "kind": obj["kind"]}
    return Reading({**header, "metadata": metadata, "spec": {"controller": controller}})


def _are_strings(*values: object) -> bool:
    """Return whether all values are names that can be printed."""
    return all(isinstance(value, str) and value and value.isprintable() for value in values)


_KINDS: Final = (
    ManifestKind("v1", "Secret", namespaced=True, read=_read_token),
    ManifestKind(
        "networking.k8s.io/v1", "IngressClass", namespaced=False, read=_read_ingress_class
    ),
    ManifestKind(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        namespaced=False,
        read=_read_conversion,
    ),
)
# By apiVersion and kind.
EXCERPTED: Final = {(kind.api_version, kind.kind): kind for kind in _KINDS}
