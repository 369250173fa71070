"""The defaults and the validation of an Installation, and its settings for calico-node."""

from __future__ import annotations

import ipaddress
import shlex
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.calico.core.autodetection import FIRST_FOUND, INTERNAL_IP
from podwire.agents.calico.resources.validation.pool import DEFAULT_BLOCK_SIZE
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.objects import copy_without_nulls, dig, name_of, sub
from podwire.emulator.kube.counterfactuals import assign
from podwire.emulator.net.addr import prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix

# The ipipMode and vxlanMode of each encapsulation.
MODES: Final = {
    "IPIP": ("Always", "Never"),
    "IPIPCrossSubnet": ("CrossSubnet", "Never"),
    "VXLAN": ("Never", "Always"),
    "VXLANCrossSubnet": ("Never", "CrossSubnet"),
    "None": ("Never", "Never"),
}
_SWITCH: Final = ("Enabled", "Disabled")
_POOLS: Final = ("spec", "calicoNetwork", "ipPools")
# The fields of nodeAddressAutodetectionV4 and V6, with their forms in IP_AUTODETECTION_METHOD.
METHODS: Final = {
    "firstFound": FIRST_FOUND,
    "kubernetes": INTERNAL_IP,
    "interface": "interface={}",
    "skipInterface": "skip-interface={}",
    "canReach": "can-reach={}",
    "cidrs": "cidr={}",
}


class NodeSettings(NamedTuple):
    """What calico-node runs with; ``mtu`` 0 is automatic."""

    has_bgp: bool
    mtu: int
    autodetection: str
    autodetection6: str = ""


def completed(installation: Object, present: Sequence[Object], ranges: Sequence[Prefix]) -> Object:
    """Return the spec with its defaults; raises UsageError.

    ``present`` are the cluster's IPPools.  While there is none, the cluster's pod ``ranges`` are
    the default pools, and limit the others, as kubeadm's pod subnet does upstream.
    """
    spec: Object = copy_without_nulls(installation.get("spec") or {})
    spec.setdefault("variant", "Calico")
    cni, network = sub(spec, "cni"), sub(spec, "calicoNetwork")
    cni.setdefault("type", "Calico")
    sub(cni, "ipam").setdefault("type", "Calico")
    network.setdefault("linuxDataplane", "Iptables")
    _check_choice("spec.calicoNetwork.bgp", network.setdefault("bgp", "Enabled"), _SWITCH)

    first = [] if present else [{"cidr": str(each)} for each in ranges]
    pools = network.setdefault("ipPools", first)
    if not isinstance(pools, list):
        raise UsageError("spec.calicoNetwork.ipPools must be a list")
    cidrs = [_cidr_of(pool) for pool in pools]
    if pools and not present:
        _check_ranges(installation, cidrs, ranges)
    names = {dig(each, "spec", "cidr"): name_of(each) for each in present}
    is_single = len({cidr.version for cidr in cidrs}) == len(cidrs)
    for pool, cidr in zip(pools, cidrs, strict=True):
        name = f"default-ipv{cidr.version}-ippool" if is_single else _name_for(cidr)
        pool.setdefault("name", names.get(pool["cidr"], name))
        _complete_pool(pool, cidr.version, has_bgp=network["bgp"] == "Enabled")
    for field in ("cidr", "name"):
        values = [pool[field] for pool in pools]
        if twice := [each for each in values if values.count(each) > 1]:
            raise UsageError(f"IP pool {twice[0]} is specified more than once")
    return spec


def _cidr_of(pool: Any) -> Prefix:
    text = dig(pool, "cidr")
    if (cidr := prefix_or_none(str(text), strict=False)) is None or "/" not in text:
        raise UsageError(f"IP pool CIDR ({text}) is invalid; use a range such as 10.244.0.0/16")
    return cidr


def _name_for(cidr: Prefix) -> str:
    address = ipaddress.ip_network(str(cidr)).network_address.exploded
    return f"{address.replace(':', '.')}-{cidr.length}"


def _check_ranges(installation: Object, cidrs: Sequence[Prefix], ranges: Sequence[Prefix]) -> None:
    own = {each.version: each for each in ranges}
    for index, cidr in enumerate(cidrs):
        if cidr.version in own and own[cidr.version].covers(cidr):
            continue
        problem = (
            f"IPPool {cidr} is not within the platform's configured pod network CIDR(s) "
            f"[{' '.join(map(str, ranges))}]"
        )
        if cidr.version not in own:
            raise UsageError(f"{problem}. Remove it, or create the cluster with --ip-family dual")
        wanted = ",".join(map(str, (own | {cidr.version: cidr}).values()))
        patch = assign(
            "installation", installation, (*_POOLS, index, "cidr"), str(own[cidr.version])
        )
        raise UsageError(
            f"{problem}. Create the cluster with the pod range {wanted}, or use its range: "
            f"{shlex.join(patch)}"
        )
    for version in sorted(own.keys() - {cidr.version for cidr in cidrs}):
        patch = assign("installation", installation, (*_POOLS, "-"), {"cidr": str(own[version])})
        raise UsageError(
            f"pods without IPv{version} are not emulated in a dual-stack cluster. Add a pool: "
            f"{shlex.join(patch)}"
        )


def _complete_pool(pool: Object, version: int, *, has_bgp: bool) -> None:
    """Fill in a pool's defaults, and validate the fields that an IPPool does not have."""
    encapsulation = pool.setdefault("encapsulation", "IPIP" if version == 4 else "None")
    pool.setdefault("natOutgoing", "Enabled" if version == 4 else "Disabled")
    pool.setdefault("blockSize", DEFAULT_BLOCK_SIZE[version])
    pool.setdefault("nodeSelector", "all()")
    uses = pool.setdefault("allowedUses", ["Workload", "Tunnel"])
    _check_choice(f"encapsulation of IP pool {pool['cidr']}", encapsulation, tuple(MODES))
    _check_choice(f"natOutgoing of IP pool {pool['cidr']}", pool["natOutgoing"], _SWITCH)
    if not (has_bgp or encapsulation.startswith("VXLAN") or uses == ["LoadBalancer"]):
        raise UsageError(
            f"IP pool {pool['cidr']} has the encapsulation {encapsulation}, which requires that "
            "BGP is enabled; use VXLAN, or set spec.calicoNetwork.bgp to Enabled"
        )


def _check_choice(field: str, value: object, choices: Sequence[str]) -> None:
    if value not in choices:
        raise UsageError(f"{value} is invalid for {field}; use one of {', '.join(choices)}")


def node_settings(spec: Object) -> NodeSettings:
    """Read a ``completed`` spec; raises UsageError.  calico-node itself checks the values."""
    network = spec["calicoNetwork"]
    mtu = network.get("mtu", 0)
    if type(mtu) is not int:
        raise UsageError(f"spec.calicoNetwork.mtu must be a number, not {mtu!r}")
    has_bgp = network["bgp"] == "Enabled"
    return NodeSettings(has_bgp, mtu, _method(network, 4) or FIRST_FOUND, _method(network, 6))


def _method(network: Object, version: int) -> str:
    """Return the autodetection method of an IP version, or ""; raises UsageError."""
    name = f"nodeAddressAutodetectionV{version}"
    methods = {
        field: form.format(",".join(map(str, value)) if isinstance(value, list) else value)
        for field, form in METHODS.items()
        if (value := dig(network, name, field))
    }
    if len(methods) > 1:
        raise UsageError(
            "no more than one node address autodetection method can be specified, but "
            f"{name} has {' and '.join(methods)}; set the others to null"
        )
    return next(iter(methods.values()), "")
