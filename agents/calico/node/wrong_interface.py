"""Explains a detected address that other nodes cannot reach, and how to select another."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.core.autodetection import (
    ADDRESS_VARIABLES,
    INTERNAL_IP,
    METHOD_VARIABLES,
)
from podwire.agents.node_base.core.attachment import wrong_interface
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.base.commands import Command
from podwire.emulator.net.addr import format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.calico.node.registration import NodeAddress
    from podwire.agents.pod_network.node_config import NodeConfig

# The methods of the operator's Installation, of which only one may be set.
_FIELDS: Final = ("firstFound", "kubernetes", "interface", "skipInterface", "canReach", "cidrs")


def wrong_interface_of(
    config: NodeConfig, detected: NodeAddress, env: Mapping[str, str]
) -> Misconfiguration | None:
    """Describe an address that other nodes cannot reach; ``env`` is that of the container."""
    ip = detected.address.ip
    wrong = wrong_interface(config.topology, config.name, ip, detected.device)
    if wrong is None:
        return None
    cause = wrong.describe("Calico", config.name, ip)
    found = _with_remedy(cause, wrong.better, config, detected, env)
    address = format_ip(ip) if wrong.is_added else ""
    return found._replace(peers=wrong.peers, unless_routed_to=address)


def wrong_tunnel_source(
    config: NodeConfig, detected: NodeAddress, env: Mapping[str, str]
) -> Misconfiguration | None:
    """Describe a second address in the first link's subnet, which IP in IP does not send from."""
    ip, source, nic = detected.address.ip, detected.source, config.machine.nic
    if source in (None, ip) or ip in config.machine.addresses or ip not in config.network:
        return None
    assert source is not None
    cause = (
        f"Calico on {config.name} chose the interface {detected.device} ({format_ip(ip)}), but "
        f"the node's IP-in-IP packets come from {format_ip(source)}, so other nodes drop them."
    )
    return _with_remedy(cause, nic.name, config, detected, env)


def _with_remedy(
    cause: str, better: str, config: NodeConfig, detected: NodeAddress, env: Mapping[str, str]
) -> Misconfiguration:
    found = Misconfiguration("wrong-interface", cause, "")
    version = ip_version(detected.address.ip)
    # With two routers, the node's address is on neither interface.
    method = INTERNAL_IP if config.machine.loopback else f"interface={better}"
    if not config.system_pods:
        remedy = f"Set network.ipAutodetectionMethod to {method} in the cluster file"
        if detected.address.ip in config.machine.addresses:
            return found._replace(remedy=f"{remedy}.")
        removal = "ip", "addr", "del", str(detected.address), "dev", detected.device
        return found._replace(
            remedy=f"{remedy}. To repair the running node within a minute, remove the address",
            command=("podwire", "exec", config.name, "--", *removal),
        )
    if "operator" in env.get("CLUSTER_TYPE", "").split(","):
        command = _patch_installation(version, method)
        return found._replace(remedy="Select the interface", command=command)
    settings = [f"{METHOD_VARIABLES[version]}={method}"]
    if env.get(ADDRESS_VARIABLES[version], "") not in ("", "autodetect"):
        settings.append(f"{ADDRESS_VARIABLES[version]}=autodetect")
    # Without ``command``, undoing an edit of the DaemonSet is preferred if that is enough.
    set_env = Command("kubectl -n kube-system set env daemonset/calico-node", tuple(settings))
    return found._replace(remedy=f"Select the interface: {set_env}")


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
