"""kind's defaults, and the checks that make ``kind create cluster`` fail.

Sources: kind pkg/internal/apis/config/{default,validate}.go and v1alpha4/yaml.go; kubeadm's
validation of subnets.
"""

from __future__ import annotations

import re
import tomllib
from typing import TYPE_CHECKING, Final

from podwire.cluster.spec.ip_families import IP_FAMILIES
from podwire.cluster.spec.kind_config.decoder import default_node
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import MAX_PORT, address_or_none, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

DEFAULT_NAME: Final = "kind"
CONTROL_PLANE: Final = "control-plane"
WORKER: Final = "worker"
# Both values leave the choice of a host port open.
ANY_PORT: Final = (0, -1)
# kubeadm allows at most 2**20 Service addresses.
MIN_SERVICE_PREFIX: Final = 12
_NAME: Final = re.compile(r"[a-z0-9.-]+")
DEFAULT_SUBNETS: Final = {
    "podSubnet": {4: "10.244.0.0/16", 6: "fd00:10:244::/56"},
    "serviceSubnet": {4: "10.96.0.0/16", 6: "fd00:10:96::/112"},
}
_PROXY_MODES: Final = ("iptables", "ipvs", "nftables", "none")
_PROPAGATIONS: Final = ("None", "HostToContainer", "Bidirectional")


def validated(config: Object) -> Object:
    """A decoded configuration with kind's defaults; raises UsageError with all its errors."""
    config = _with_defaults(config)
    reject(_problems(config))
    return config


def reject(problems: Iterable[str]) -> None:
    """Raise UsageError if there are problems that would make kind fail."""
    if found := list(dict.fromkeys(problems)):
        raise UsageError("\n  ".join(("kind would reject this configuration:", *found)))


def _with_defaults(config: Object) -> Object:
    networking = dict(config["networking"])
    networking["ipFamily"] = networking["ipFamily"] or "ipv4"
    networking["kubeProxyMode"] = networking["kubeProxyMode"] or "iptables"
    versions = IP_FAMILIES.get(networking["ipFamily"], (4,))
    for field, defaults in DEFAULT_SUBNETS.items():
        networking[field] = networking[field] or ",".join(defaults[each] for each in versions)
    nodes = [
        {
            **node,
            "role": node["role"] or CONTROL_PLANE,
            "extraPortMappings": [
                {**each, "protocol": each["protocol"].upper() or "TCP"}
                for each in node["extraPortMappings"]
            ],
        }
        for node in config["nodes"] or [default_node()]
    ]
    name = config["name"] or DEFAULT_NAME
    return {**config, "name": name, "networking": networking, "nodes": nodes}


def _problems(config: Object) -> Iterator[str]:
    if not _NAME.fullmatch(config["name"]):
        yield f"name: {config['name']!r} is not a valid cluster name; it must match {_NAME.pattern}"
    yield from _networking_problems(config["networking"])
    for at, node in enumerate(config["nodes"]):
        yield from _node_problems(node, f"nodes[{at}]")
    if all(node["role"] != CONTROL_PLANE for node in config["nodes"]):
        yield f"nodes: must have at least one {CONTROL_PLANE} node"
    yield from _port_conflicts(config)
    for at, patch in enumerate(config["containerdConfigPatches"]):
        try:
            tomllib.loads(patch)
        except (tomllib.TOMLDecodeError, RecursionError) as error:
            yield f"containerdConfigPatches[{at}]: invalid TOML: {error}"


def _networking_problems(networking: Object) -> Iterator[str]:
    family = networking["ipFamily"]
    yield from _choice("networking.ipFamily", family, tuple(IP_FAMILIES))
    yield from _choice("networking.kubeProxyMode", networking["kubeProxyMode"], _PROXY_MODES)
    yield from _port("networking.apiServerPort", networking["apiServerPort"], -1)
    yield from _address("networking.apiServerAddress", networking["apiServerAddress"])
    for field in DEFAULT_SUBNETS:
        if problem := _subnet_problem(field, networking[field], IP_FAMILIES.get(family, (4, 6))):
            yield f"networking.{field}: {networking[field]!r} {problem}"


def _subnet_problem(field: str, text: str, versions: tuple[int, ...]) -> str:
    subnets = []
    for each in text.split(","):
        subnet = prefix_or_none(each, strict=False) if "/" in each else None
        if subnet is None:
            return f"is not a CIDR, such as {DEFAULT_SUBNETS[field][versions[0]]}"
        subnets.append(subnet)
    found = [subnet.version for subnet in subnets]
    if len(set(found)) < len(found) or not set(found) <= set(versions):
        families = " and one ".join(f"IPv{each} CIDR" for each in versions)
        return f"does not match networking.ipFamily, which allows one {families}"
    if field == "serviceSubnet" and any(
        subnet.version == 4 and subnet.length < MIN_SERVICE_PREFIX for subnet in subnets
    ):
        return f"is too large for kubeadm; use /{MIN_SERVICE_PREFIX} or a longer prefix"
    return ""


def _node_problems(node: Object, path: str) -> Iterator[str]:
    yield from _choice(f"{path}.role", node["role"], (CONTROL_PLANE, WORKER))
    for at, mount in enumerate(node["extraMounts"]):
        where = f"{path}.extraMounts[{at}].propagation"
        yield from _choice(where, mount["propagation"] or "None", _PROPAGATIONS)
    for at, mapping in enumerate(node["extraPortMappings"]):
        where = f"{path}.extraPortMappings[{at}]"
        yield from _port(f"{where}.containerPort", mapping["containerPort"], 1)
        yield from _port(f"{where}.hostPort", mapping["hostPort"], -1)
        yield from _address(f"{where}.listenAddress", mapping["listenAddress"])
        yield from _choice(f"{where}.protocol", mapping["protocol"], ("TCP", "UDP", "SCTP"))


def _port_conflicts(config: Object) -> Iterator[str]:
    """Host ports that are bound twice; a wildcard address conflicts with every other one."""
    networking = config["networking"]
    api_address = networking["apiServerAddress"] or "127.0.0.1"
    bound = {(networking["apiServerPort"], "TCP"): {api_address: "networking.apiServerPort"}}
    for index, node in enumerate(config["nodes"]):
        for at, mapping in enumerate(node["extraPortMappings"]):
            port, where = mapping["hostPort"], f"nodes[{index}].extraPortMappings[{at}]"
            if port in ANY_PORT:
                continue
            address = mapping["listenAddress"]
            address = "0.0.0.0" if address in ("", "::") else address
            users = bound.setdefault((port, mapping["protocol"]), {})
            rivals = (user for at_address, user in users.items() if _overlap(address, at_address))
            if rival := next(rivals, None):
                yield f"{where}: host port {port}/{mapping['protocol']} is already used by {rival}"
            users.setdefault(address, where)


def _overlap(address: str, other: str) -> bool:
    return address == other or "0.0.0.0" in (address, other)


def _choice(path: str, value: str, known: tuple[str, ...]) -> Iterator[str]:
    if value not in known:
        yield f"{path}: {value!r} is not one of {', '.join(known)}"


def _port(path: str, port: int, lowest: int) -> Iterator[str]:
    if not lowest <= port <= MAX_PORT:
        yield f"{path}: invalid port number {port}"


def _address(path: str, address: str) -> Iterator[str]:
    if address and address_or_none(address) is None:
        yield f"{path}: {address!r} is not an IP address"
