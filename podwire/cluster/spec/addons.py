"""Reads the settings of a cluster's add-ons: ``addons``, ``kubeProxy`` and ``externalDNS``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import is_port, parse_ip
from podwire.emulator.spec.fields import IP_PATTERN

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.model import Mode
    from podwire.emulator.base.eras import Era
    from podwire.emulator.spec.fields import Fields

# As kube-proxy's own configuration has them.
MODES: Final = ("iptables", "nftables", "ipvs")
DNS_PORT: Final = "53"


class Addons(NamedTuple):
    """The add-ons of a cluster."""

    # The IngressClasses "podwire" and "nginx", the Ingress controller, and Gateway API.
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


def read_mode(fields: Fields, era: Era) -> Mode:
    """Read ``kubeProxy.mode``; raise UsageError for ipvs, or for nftables before its era."""
    mode = fields.choice("mode", "iptables", MODES)
    fields.declare("mode", enum=[each for each in MODES if each != "ipvs"])
    fields.refuse_unknown()
    if mode == "ipvs":
        raise UsageError("kubeProxy.mode: ipvs is not emulated (use iptables or nftables)")
    if mode == "nftables" and not era.kube_proxy.has_nftables:
        raise UsageError(f"kubeProxy.mode: kube-proxy of {era.name} had no nftables (use iptables)")
    return "nftables" if mode == "nftables" else "iptables"


def read_external_dns(fields: Fields) -> bool | tuple[str, int]:
    """Read ``externalDNS``: whether to use the host's resolver, or a server's address and port."""
    value = fields.get("externalDNS", False)
    fields.declare("externalDNS", type=("boolean", "string"), pattern=f"{IP_PATTERN}(:[0-9]*)?")
    if isinstance(value, bool):
        return value
    address, _, port = str(value).partition(":")
    try:
        parse_ip(address)
    except UsageError:
        port = "none"
    if not is_port(port or DNS_PORT):
        raise UsageError(
            f"{fields.path('externalDNS')}: expected true, false or a name server address such as "
            f"127.0.0.1:5300, got {value!r}"
        )
    return address, int(port or DNS_PORT)
