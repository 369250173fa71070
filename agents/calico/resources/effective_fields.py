"""The fields of Calico's resources that have an effect here; any other draws a warning (pure).

A field that is added to ``known_fields`` or to Calico warns until it is listed in ``EFFECTIVE``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.controller_settings import leak_grace_field, leak_grace_s
from podwire.agents.calico.resources.kinds import name_of, namespace_of, spec_of
from podwire.agents.calico.resources.known_fields import SPECS
from podwire.agents.calico.resources.net import version_of
from podwire.agents.calico.resources.tiers import BUILT_IN
from podwire.agents.calico.resources.unenforced import unenforced
from podwire.agents.calico.resources.validation.bgp import peer_address
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.net.addr import LOOPBACK6, ip_version

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.resources.known_fields import Path

# Warnings about the fields of one resource.
MAX_WARNINGS: Final = 200
_MAX_NAME: Final = 100

# ``unenforced`` has the warnings about host endpoints and single rules.
_POLICY: Final = "tier order selector types serviceAccountSelector ingress egress"
_PER_NODE_BGP: Final = (
    "listenPort ignoredInterfaces communities prefixAdvertisements serviceClusterIPs "
    "serviceExternalIPs serviceLoadBalancerIPs"
)
# Paths below ``spec``, without list indexes.  A path includes everything below it.
EFFECTIVE: Final[Mapping[str, frozenset[str]]] = {
    kind: frozenset(paths.split())
    for kind, paths in {
        "FelixConfiguration": (
            "defaultEndpointToHostAction chainInsertMode ipipEnabled ipipMTU vxlanEnabled "
            "vxlanMTU vxlanMTUV6 vxlanPort vxlanVNI logPrefix natOutgoingRandomFully ipv6Support"
        ),
        "BGPConfiguration": (
            f"{_PER_NODE_BGP} nodeToNodeMeshEnabled asNumber nodeMeshMaxRestartTime "
            "nodeMeshPassword"
        ),
        "BGPPeer": (
            "node nodeSelector peerIP peerSelector asNumber keepOriginalNextHop nextHopMode "
            "sourceAddress maxRestartTime keepaliveTime numAllowedLocalASNumbers ttlSecurity "
            "reachableBy filters localASNumber reversePeering password"
        ),
        "BGPFilter": "exportV4 importV4 exportV6 importV6",
        "IPPool": (
            "cidr ipipMode vxlanMode natOutgoing disabled disableBGPExport blockSize "
            "nodeSelector namespaceSelector allowedUses assignmentMode"
        ),
        "IPReservation": "reservedCIDRs",
        "Node": (
            "bgp.asNumber bgp.ipv4Address bgp.ipv4IPIPTunnelAddr bgp.routeReflectorClusterID "
            "ipv4VXLANTunnelAddr vxlanTunnelMACAddr orchRefs "
            "bgp.ipv6Address ipv6VXLANTunnelAddr vxlanTunnelMACAddrV6"
        ),
        "GlobalNetworkPolicy": f"{_POLICY} namespaceSelector doNotTrack preDNAT applyOnForward",
        "NetworkPolicy": _POLICY,
        "Tier": "order defaultAction",
        "NetworkSet": "nets",
        "GlobalNetworkSet": "nets",
        "Profile": "ingress egress labelsToApply",
        "WorkloadEndpoint": (
            "orchestrator workload node containerID pod endpoint serviceAccountName ipNetworks "
            "ipNATs profiles interfaceName mac ports"
        ),
        "KubeControllersConfiguration": "controllers.node.leakGracePeriod",
        "ClusterInformation": "clusterGUID clusterType calicoVersion datastoreReady",
    }.items()
}
# Fields that are not read, each with the value that describes what the emulation does anyway.
AS_EMULATED: Final[Mapping[str, Mapping[str, object]]] = {
    "FelixConfiguration": {
        "logSeverityScreen": "Info",
        "reportingInterval": "0s",
        "interfacePrefix": "cali",
        "nftablesMode": "Disabled",
        "bpfEnabled": False,
        "wireguardEnabled": False,
        "wireguardEnabledV6": False,
        "healthEnabled": False,
        "prometheusMetricsEnabled": False,
        "usageReportingEnabled": False,
    },
    "BGPConfiguration": {"logSeverityScreen": "Info", "bindMode": "None"},
    "IPPool": {"nat-outgoing": False},
}
# The effective fields that need an IP version, by kind and version.
_OF_FAMILY: Final = {
    ("FelixConfiguration", 4): "ipipEnabled ipipMTU vxlanMTU",
    ("FelixConfiguration", 6): "ipv6Support vxlanMTUV6",
    ("BGPFilter", 4): "exportV4 importV4",
    ("BGPFilter", 6): "exportV6 importV6",
    ("Node", 4): "bgp.ipv4Address bgp.ipv4IPIPTunnelAddr ipv4VXLANTunnelAddr vxlanTunnelMACAddr",
    ("Node", 6): "bgp.ipv6Address ipv6VXLANTunnelAddr vxlanTunnelMACAddrV6",
}
# The lists whose items have a ``cidr``.
_RANGES: Final = (
    "serviceClusterIPs",
    "serviceExternalIPs",
    "serviceLoadBalancerIPs",
    "prefixAdvertisements",
)
_HINTS: Final = {
    "IPAMConfiguration": "; use 'calicoctl ipam configure'",
}
_NODE_PREFIX: Final = "node."


def warnings_about(resource: Resource, families: Collection[int] = (4,)) -> tuple[str, ...]:
    """Return one line for each part of a resource that is accepted but has no effect.

    ``families`` are the cluster's IP versions.
    """
    namespace = namespace_of(resource)
    name = f"{namespace}/{name_of(resource)}" if namespace else name_of(resource)
    texts = [*_findings(resource)]
    for version in {4, 6}.difference(families):
        texts += (
            f"{what}: the cluster has no IPv{version} (see 'podwire up --ip-family')"
            for what in _of_family(resource, version)
        )
    found = [f"{resource.get('kind')} {name}: {text}" for text in texts]
    return (*unenforced(resource), *found[:MAX_WARNINGS])


def _findings(resource: Resource) -> Iterator[str]:
    kind, name, spec = str(resource.get("kind")), name_of(resource), spec_of(resource)
    if kind == "HostEndpoint":
        return  # ``unenforced`` warns about the whole resource.
    effective = EFFECTIVE.get(kind, frozenset())
    if kind in ("FelixConfiguration", "BGPConfiguration") and name != "default":
        if not name.startswith(_NODE_PREFIX):
            yield "has no effect: only the names 'default' and 'node.NODENAME' are read"
            return
        if kind == "BGPConfiguration":
            effective = frozenset(_PER_NODE_BGP.split())
    if kind == "KubeControllersConfiguration":
        if name != "default":
            yield "has no effect: only the name 'default' is read"
            return
        if leak_grace_field(resource) is not None and leak_grace_s(resource) is None:
            yield "spec.controllers.node.leakGracePeriod has no effect: use a duration such as 15m"
    known, same = SPECS.get(kind), AS_EMULATED.get(kind, {})
    if kind == "Tier" and (fixed := BUILT_IN.get(name)):
        effective = frozenset()
        same = {"order": fixed.order, "defaultAction": "Pass" if fixed.passes else "Deny"}
    # Unknown fields have their own error or warning.
    given = {
        key: value
        for key, value in spec.items()
        if (known is None or key in known) and (key not in same or same[key] != value)
    }
    for path in _outside(given, effective, ()):
        field = dotted(("spec", *path))[:_MAX_NAME]
        yield f"{field} is not emulated and has no effect{_HINTS.get(kind, '')}"
    uses = spec.get("allowedUses")
    if kind == "IPPool" and isinstance(uses, list) and "LoadBalancer" in uses:
        yield "the use LoadBalancer is not emulated; Services get no address from this pool"
    elif kind == "BGPPeer" and peer_address(spec) == LOOPBACK6:
        yield "peers on the host are not emulated over IPv6; no session is opened"


def _of_family(resource: Resource, version: int) -> Iterator[str]:
    """Yield what does not happen in a cluster that lacks an IP version."""
    kind, spec = str(resource.get("kind")), spec_of(resource)
    for path in _OF_FAMILY.get((kind, version), "").split():
        parent, _, name = path.rpartition(".")
        fields = spec.get(parent) if parent else spec
        if isinstance(fields, dict) and fields.get(name):
            yield f"spec.{path} has no effect"
    if kind == "IPPool" and spec.get("cidr") and version_of(str(spec["cidr"])) == version:
        yield "no address is assigned from this pool"
    elif kind == "BGPPeer" and (peer := peer_address(spec)) and ip_version(peer) == version:
        yield "no session is opened"
    elif kind == "BGPConfiguration":
        for name in _RANGES:
            for each in items if isinstance(items := spec.get(name), list) else ():
                cidr = str(each.get("cidr") or "") if isinstance(each, dict) else ""
                if cidr and version_of(cidr) == version:
                    yield f"{cidr[:_MAX_NAME]} in spec.{name} has no effect"


def _outside(fields: Mapping[Any, Any], effective: frozenset[str], path: Path) -> Iterator[Path]:
    """Yield the paths of the fields that are set and not effective."""
    for key, value in fields.items():
        here = (*path, str(key))
        name = dotted(here)
        if name in effective or value in (None, "", [], {}):
            continue
        if isinstance(value, dict) and any(each.startswith(f"{name}.") for each in effective):
            yield from _outside(value, effective, here)
        else:
            yield here
