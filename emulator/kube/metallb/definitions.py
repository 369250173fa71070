"""The definitions of MetalLB's kinds, which the API server serves without storing them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.schema.builders import (
    SELECTOR,
    TEXT,
    TEXTS,
    array,
    number,
    record,
)
from podwire.emulator.kube.metallb import kinds

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource

_FLAG: Final = {"type": "boolean"}
_INTEGER: Final = {"type": "integer"}
_SELECTORS: Final = array(SELECTOR)
_SCOPE: Final = {
    "ipAddressPools": TEXTS,
    "ipAddressPoolSelectors": _SELECTORS,
    "nodeSelectors": _SELECTORS,
    "serviceSelectors": _SELECTORS,
}
_MILLISECONDS: Final = number(10, 60_000)

_SPECS: Final = {
    kinds.POOLS: record(
        "addresses",
        addresses=TEXTS,
        autoAssign={**_FLAG, "default": True},
        avoidBuggyIPs={**_FLAG, "default": False},
        serviceAllocation=record(
            priority=_INTEGER,
            namespaces=TEXTS,
            namespaceSelectors=_SELECTORS,
            serviceSelectors=_SELECTORS,
        ),
    ),
    kinds.L2_ADVERTISEMENTS: record(
        **_SCOPE,
        interfaces=TEXTS,
        preferredNodeSelectors=array(
            record("preference weight", preference=SELECTOR, weight=number(1, 100))
        ),
    ),
    kinds.BGP_ADVERTISEMENTS: record(
        **_SCOPE,
        aggregationLength={**_INTEGER, "minimum": 1, "default": 32},
        aggregationLengthV6={**_INTEGER, "default": 128},
        localPref=number(0),
        communities=TEXTS,
        peers=TEXTS,
    ),
    kinds.COMMUNITIES: record(communities=array(record(name=TEXT, value=TEXT))),
    kinds.BFD_PROFILES: record(
        receiveInterval=_MILLISECONDS,
        transmitInterval=_MILLISECONDS,
        echoInterval=_MILLISECONDS,
        detectMultiplier=number(2, 255),
        echoMode=_FLAG,
        passiveMode=_FLAG,
        minimumTtl=number(1, 254),
    ),
    kinds.PEERS: record(
        "myASN",
        myASN=number(0),
        peerASN=number(0),
        localASN=number(1),
        dynamicASN={**TEXT, "enum": ["internal", "external"]},
        peerAddress=TEXT,
        peerPort={**number(1, 16_384), "default": 179},
        interface=TEXT,
        sourceAddress=TEXT,
        routerID=TEXT,
        holdTime=TEXT,
        keepaliveTime=TEXT,
        connectTime=TEXT,
        nodeSelectors=_SELECTORS,
        password=TEXT,
        passwordSecret=record(name=TEXT, namespace=TEXT),
        bfdProfile=TEXT,
        enableGracefulRestart=_FLAG,
        ebgpMultiHop=_FLAG,
        vrf=TEXT,
        disableMP={**_FLAG, "default": False},
        dualStackAddressFamily={**_FLAG, "default": False},
    ),
}
_COUNTERS: Final = ("assignedIPv4", "assignedIPv6", "availableIPv4", "availableIPv6")
_POOL_COLUMNS: Final = {
    "IPAddressPools": "ipAddressPools",
    "IPAddressPool Selectors": "ipAddressPoolSelectors",
}
# The fields of the spec that tables show, by heading; the last one only with -o wide.
_WIDE: Final = {"Node Selectors": "nodeSelectors"}
_COLUMNS: Final = {
    kinds.POOLS: {
        "Auto Assign": "autoAssign",
        "Avoid Buggy IPs": "avoidBuggyIPs",
        "Addresses": "addresses",
    },
    kinds.L2_ADVERTISEMENTS: {**_POOL_COLUMNS, "Interfaces": "interfaces", **_WIDE},
    kinds.BGP_ADVERTISEMENTS: {**_POOL_COLUMNS, "Peers": "peers", **_WIDE},
    kinds.BFD_PROFILES: {
        "Passive Mode": "passiveMode",
        "Transmit Interval": "transmitInterval",
        "Receive Interval": "receiveInterval",
        "Multiplier": "detectMultiplier",
    },
    kinds.PEERS: {
        "Address": "peerAddress",
        "ASN": "peerASN",
        "BFD Profile": "bfdProfile",
        "Multi Hops": "ebgpMultiHop",
    },
}


def _definition(resource: Resource) -> Object:
    spec, is_pool = _SPECS[resource], resource is kinds.POOLS
    schema = record(
        "spec" if is_pool else "",
        apiVersion=TEXT,
        kind=TEXT,
        metadata={"type": "object"},
        spec=spec,
        status=record(**dict.fromkeys(_COUNTERS if is_pool else (), _INTEGER)),
    )
    columns = [
        {
            "name": heading,
            "type": spec["properties"][field]["type"].replace("array", "string"),
            "jsonPath": f".spec.{field}",
            "priority": 10 if heading in _WIDE else 0,
        }
        for heading, field in _COLUMNS.get(resource, {}).items()
    ]
    version = {
        "name": resource.version,
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": schema},
        "subresources": {"status": {}},
        "additionalPrinterColumns": columns,
    }
    names = {"kind": resource.kind, "plural": resource.plural, "singular": resource.kind.lower()}
    return {
        "metadata": {"name": resource.qualified},
        "spec": {
            "group": resource.group,
            "names": names,
            "scope": "Namespaced",
            "versions": [version],
        },
    }


DEFINITIONS: Final = tuple(map(_definition, kinds.RESOURCES))
