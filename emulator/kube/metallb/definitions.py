"""The definitions of MetalLB's kinds, which the API server serves without storing them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.metallb import kinds

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


def _fields(required: str = "", /, **properties: Object) -> Object:
    schema: Object = {"type": "object", "properties": properties}
    return schema | {"required": required.split()} if required else schema


def _list(item: Object) -> Object:
    return {"type": "array", "items": item}


def _number(low: int, high: int = (1 << 32) - 1) -> Object:
    return {"type": "integer", "minimum": low, "maximum": high}


_TEXT: Final = {"type": "string"}
_TEXTS: Final = _list(_TEXT)
_FLAG: Final = {"type": "boolean"}
_INTEGER: Final = {"type": "integer"}
_SELECTOR: Final = _fields(
    matchLabels={"type": "object", "additionalProperties": _TEXT},
    matchExpressions=_list(_fields("key operator", key=_TEXT, operator=_TEXT, values=_TEXTS)),
)
_SELECTORS: Final = _list(_SELECTOR)
_SCOPE: Final = {
    "ipAddressPools": _TEXTS,
    "ipAddressPoolSelectors": _SELECTORS,
    "nodeSelectors": _SELECTORS,
    "serviceSelectors": _SELECTORS,
}
_MILLISECONDS: Final = _number(10, 60_000)

_SPECS: Final = {
    kinds.POOLS: _fields(
        "addresses",
        addresses=_TEXTS,
        autoAssign={**_FLAG, "default": True},
        avoidBuggyIPs={**_FLAG, "default": False},
        serviceAllocation=_fields(
            priority=_INTEGER,
            namespaces=_TEXTS,
            namespaceSelectors=_SELECTORS,
            serviceSelectors=_SELECTORS,
        ),
    ),
    kinds.L2_ADVERTISEMENTS: _fields(
        **_SCOPE,
        interfaces=_TEXTS,
        preferredNodeSelectors=_list(
            _fields("preference weight", preference=_SELECTOR, weight=_number(1, 100))
        ),
    ),
    kinds.BGP_ADVERTISEMENTS: _fields(
        **_SCOPE,
        aggregationLength={**_INTEGER, "minimum": 1, "default": 32},
        aggregationLengthV6={**_INTEGER, "default": 128},
        localPref=_number(0),
        communities=_TEXTS,
        peers=_TEXTS,
    ),
    kinds.COMMUNITIES: _fields(communities=_list(_fields(name=_TEXT, value=_TEXT))),
    kinds.BFD_PROFILES: _fields(
        receiveInterval=_MILLISECONDS,
        transmitInterval=_MILLISECONDS,
        echoInterval=_MILLISECONDS,
        detectMultiplier=_number(2, 255),
        echoMode=_FLAG,
        passiveMode=_FLAG,
        minimumTtl=_number(1, 254),
    ),
    kinds.PEERS: _fields(
        "myASN",
        myASN=_number(0),
        peerASN=_number(0),
        localASN=_number(1),
        dynamicASN={**_TEXT, "enum": ["internal", "external"]},
        peerAddress=_TEXT,
        peerPort={**_number(1, 16_384), "default": 179},
        interface=_TEXT,
        sourceAddress=_TEXT,
        routerID=_TEXT,
        holdTime=_TEXT,
        keepaliveTime=_TEXT,
        connectTime=_TEXT,
        nodeSelectors=_SELECTORS,
        password=_TEXT,
        passwordSecret=_fields(name=_TEXT, namespace=_TEXT),
        bfdProfile=_TEXT,
        enableGracefulRestart=_FLAG,
        ebgpMultiHop=_FLAG,
        vrf=_TEXT,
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
    schema = _fields(
        "spec" if is_pool else "",
        apiVersion=_TEXT,
        kind=_TEXT,
        metadata={"type": "object"},
        spec=spec,
        status=_fields(**dict.fromkeys(_COUNTERS if is_pool else (), _INTEGER)),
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
