"""Explains a detected address that other nodes cannot reach, and how to select another."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.core.autodetection import (
    ADDRESS_VARIABLES,
    INTERNAL_IP,
    METHOD_VARIABLES,
)
from podwire.agents.calico.node.detection import detection_of, select, source_for
from podwire.agents.node_base.core.attachment import devices_by_address, wrong_interface
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.calico.node.registration import NodeAddress
    from podwire.agents.pod_network import Machine
    from podwire.agents.pod_network.node_config import NodeConfig

# The methods of the operator's Installation, of which only one may be set.
_FIELDS: Final = ("firstFound", "kubernetes", "interface", "skipInterface", "canReach", "cidrs")


def wrong_interface_of(
    machine: Machine, ip: int, env: Mapping[str, str]
) -> Misconfiguration | None:
    """Describe an address that other nodes may not reach; ``env`` is that of the container."""
    config, devices = machine.config, devices_by_address(machine.kernel.root)
    wrong = wrong_interface(config.topology, config.name, ip, devices)
    # Without a container, nothing can detect a new address, so the interface needs its old one.
    if wrong is None or (wrong.kind == "nic-address" and not config.system_pods):
        return None
    cause = wrong.describe("Calico", config.name, devices)
    found = _with_remedy(Misconfiguration(wrong.kind, cause, ""), wrong.better, machine, ip, env)
    return found._replace(peers=wrong.peers, unless_routed_to=format_ip(ip))


def wrong_tunnel_source(
    machine: Machine, ip: int, env: Mapping[str, str]
) -> Misconfiguration | None:
    """Describe a second address in the first link's subnet, which IP in IP does not send from."""
    config, devices = machine.config, devices_by_address(machine.kernel.root)
    gateway = next(iter(config.machine.gateways), 0)
    source = source_for(machine.kernel.root, gateway) if gateway else None
    is_on_link = ip in devices and ip in config.network and ip != config.machine.loopback
    if source is None or source == ip or source not in config.network or not is_on_link:
        return None
    cause = (
        f"Calico on {config.name} chose the interface {devices[ip]} ({format_ip(ip)}), but "
        f"the node's IP-in-IP packets come from {format_ip(source)}, so other nodes drop them."
    )
    found = Misconfiguration("wrong-interface", cause, "")
    return _with_remedy(found, config.machine.nic.name, machine, ip, env)


def new_pod(config: NodeConfig, namespace: str) -> tuple[str, ...]:
    """Return the command that replaces a node's calico-node pod."""
    on_node = "--field-selector", f"spec.nodeName={config.kubernetes_name}"
    return "kubectl", "-n", namespace, "delete", "pod", "-l", "k8s-app=calico-node", *on_node


def _with_remedy(
    found: Misconfiguration, better: str, machine: Machine, ip: int, env: Mapping[str, str]
) -> Misconfiguration:
    config, version = machine.config, ip_version(ip)
    # With two routers, the node's address is on neither interface.
    method = INTERNAL_IP if config.machine.loopback else f"interface={better}"
    if not config.system_pods:
        return found._replace(
            remedy=f"Set network.ipAutodetectionMethod to {method} in the cluster file."
        )
    has_operator = "operator" in env.get("CLUSTER_TYPE", "").split(",")
    if (upcoming := _next_address(machine, version, env)) and (
        upcoming.device == better and upcoming.address.ip != ip
    ):
        return found._replace(
            remedy=f"Restart calico-node, which then detects {format_ip(upcoming.address.ip)}",
            command=new_pod(config, "calico-system" if has_operator else "kube-system"),
        )
    if has_operator:
        command = _patch_installation(version, method)
        return found._replace(remedy="Select the interface", command=command)
    settings = [f"{METHOD_VARIABLES[version]}={method}"]
    if env.get(ADDRESS_VARIABLES[version], "") not in ("", "autodetect"):
        settings.append(f"{ADDRESS_VARIABLES[version]}=autodetect")
    # Without ``command``, undoing an edit of the DaemonSet is preferred if that is enough.
    set_env = "kubectl", "-n", "kube-system", "set", "env", "daemonset/calico-node", *settings
    return found._replace(remedy="Select the interface", further_commands=[set_env])


def _next_address(machine: Machine, version: int, env: Mapping[str, str]) -> NodeAddress | None:
    """Return the address that a new container would detect, if it would detect one."""
    try:
        method = detection_of(env, machine).methods.get(version)
        return select(method, version, machine) if method else None
    except UsageError:
        return None


def _patch_installation(version: int, method: str) -> tuple[str, ...]:
    """Return the command that replaces the operator's method, which reverts other edits."""
    fields: dict[str, str | None] = dict.fromkeys(_FIELDS)
    if method == INTERNAL_IP:
        fields["kubernetes"] = "NodeInternalIP"
    else:
        fields["interface"] = method.removeprefix("interface=")
    spec = {"calicoNetwork": {f"nodeAddressAutodetectionV{version}": fields}}
    patch = json.dumps({"spec": spec}, separators=(",", ":"))
    return "kubectl", "patch", "installation", "default", "--type=merge", "-p", patch
