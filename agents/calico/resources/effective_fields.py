"""The fields of Calico's resources that have an effect here; any other draws a warning (pure).

A field that is added to ``known_fields`` or to Calico warns until it is listed in ``EFFECTIVE``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.calico.resources.kinds import name_of, namespace_of, spec_of
from podwire.agents.calico.resources.known_fields import SPECS, dotted
from podwire.agents.calico.resources.unenforced import unenforced

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.resources.known_fields import Path

# Warnings about the fields of one resource.
MAX_WARNINGS: Final = 200
_MAX_NAME: Final = 100

# ``unenforced`` has the warnings about tiers, host endpoints and single rules.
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
            "vxlanMTU vxlanPort vxlanVNI logPrefix natOutgoingRandomFully"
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
        "BGPFilter": "exportV4 importV4",
        "IPPool": (
            "cidr ipipMode vxlanMode natOutgoing disabled disableBGPExport blockSize "
            "nodeSelector namespaceSelector allowedUses assignmentMode"
        ),
        "IPReservation": "reservedCIDRs",
        "Node": (
            "bgp.asNumber bgp.ipv4Address bgp.ipv4IPIPTunnelAddr bgp.routeReflectorClusterID "
            "ipv4VXLANTunnelAddr vxlanTunnelMACAddr orchRefs"
        ),
        "GlobalNetworkPolicy": f"{_POLICY} namespaceSelector doNotTrack preDNAT applyOnForward",
        "NetworkPolicy": _POLICY,
        "NetworkSet": "nets",
        "GlobalNetworkSet": "nets",
        "Profile": "ingress egress labelsToApply",
        "WorkloadEndpoint": (
            "orchestrator workload node containerID pod endpoint serviceAccountName ipNetworks "
            "ipNATs profiles interfaceName mac ports"
        ),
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
        "ipv6Support": False,
        "healthEnabled": False,
        "prometheusMetricsEnabled": False,
        "usageReportingEnabled": False,
    },
    "BGPConfiguration": {"logSeverityScreen": "Info", "bindMode": "None"},
    "IPPool": {"nat-outgoing": False},
    "Tier": {"defaultAction": "Deny"},
}
_HINTS: Final = {
    "IPAMConfiguration": "; use 'calicoctl ipam configure'",
}
_NODE_PREFIX: Final = "node."


def warnings_about(resource: Resource) -> tuple[str, ...]:
    """Return one line for each part of a resource that is accepted but has no effect."""
    namespace = namespace_of(resource)
    name = f"{namespace}/{name_of(resource)}" if namespace else name_of(resource)
    found = [f"{resource.get('kind')} {name}: {text}" for text in _findings(resource)]
    return (*unenforced(resource), *found[:MAX_WARNINGS])


def _findings(resource: Resource) -> Iterator[str]:
    kind, name, spec = str(resource.get("kind")), name_of(resource), spec_of(resource)
    if kind == "HostEndpoint" or (kind == "Tier" and name != "default"):
        return  # ``unenforced`` warns about the whole resource.
    effective = EFFECTIVE.get(kind, frozenset())
    if kind in ("FelixConfiguration", "BGPConfiguration") and name != "default":
        if not name.startswith(_NODE_PREFIX):
            yield "has no effect: only the names 'default' and 'node.NODENAME' are read"
            return
        if kind == "BGPConfiguration":
            effective = frozenset(_PER_NODE_BGP.split())
    known, same = SPECS.get(kind), AS_EMULATED.get(kind, {})
    # Unknown fields have their own error or warning.
    given = {
        key: value
        for key, value in spec.items()
        if (known is None or key in known) and (key not in same or same[key] != value)
    }
    for path in _outside(given, effective, ()):
        field = dotted(("spec", *path))[:_MAX_NAME]
        yield f"{field} is not emulated and has no effect{_HINTS.get(kind, '')}"
    if kind == "IPPool":
        if ":" in str(spec.get("cidr")):
            yield "IPv6 pools are not emulated; no address is assigned from this pool"
        if isinstance(uses := spec.get("allowedUses"), list) and "LoadBalancer" in uses:
            yield "the use LoadBalancer is not emulated; Services get no address from this pool"
    elif kind == "BGPPeer" and str(spec.get("peerIP") or "").count(":") > 1:
        yield "IPv6 peers are not emulated; no session is opened"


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
