"""Finds the plugins and fields of a CNI configuration that have no effect (pure)."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.setting_tables import Fixed, each_of, ignored_fields

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.base.setting_tables import Table

# Each plugin gets these fields of its configuration.
_INHERITED: Final = ("name", "cniVersion")
# The fields of a configuration, and below each plugin's type those of that plugin.
PORTMAP: Final[Table] = {
    **each_of("portmap.type"),
    "portmap.capabilities.portMappings": Fixed("hostPorts are forwarded", "true"),
    "portmap.snat": Fixed("connections to hostPorts are masqueraded where needed", "true"),
    "portmap.backend": Fixed("hostPorts use iptables", "iptables"),
    "portmap.*": Fixed("hostPorts have the usual rules"),
}
BANDWIDTH: Final[Table] = {
    **each_of("bandwidth.type bandwidth.capabilities"),
    "bandwidth.*": Fixed("only pods' annotations limit their bandwidth", "0"),
}
_BRIDGE: Final[Table] = {
    **each_of("type bridge isGateway isDefaultGateway hairpinMode mtu ipMasq ipam"),
    "forceAddress": Fixed("the bridge's address is not replaced", "false"),
    "ipMasqBackend": Fixed("masquerading uses iptables", "iptables"),
    "promiscMode": Fixed("the bridge is not promiscuous", "false"),
    "vlan": Fixed("the bridge has no VLANs", "0"),
    "*": Fixed("the bridge has its usual settings"),
}
# For a file that is installed on the node.  Other plugins are programs of the user.
INSTALLED: Final[Table] = {
    **each_of("name cniVersion cniVersions disableCheck disableGC loadOnlyInlinedPlugins"),
    **each_of("flannel.type flannel.subnetFile flannel.dataDir flannel.ipam"),
    **{f"flannel.delegate.{name}": entry for name, entry in _BRIDGE.items()},
    **{f"bridge.{name}": entry for name, entry in _BRIDGE.items()},
    **PORTMAP,
    **each_of("portmap.capabilities.portMappings"),
    **each_of("bandwidth.type bandwidth.capabilities bandwidth.ingressRate bandwidth.egressRate"),
    "bandwidth.*": Fixed("the rates apply to all traffic, with a burst of 66 KiB", "0"),
    **each_of("tuning.type tuning.sysctl tuning.mac tuning.mtu tuning.txQLen"),
    **each_of("tuning.promisc tuning.allmulti", Fixed("pods' interfaces keep their mode", "false")),
    **each_of(
        "firewall loopback sbr vrf", Fixed("the plugin is skipped, unless /opt/cni/bin has it")
    ),
}


def fields_of(text: str) -> dict[str, Any] | None:
    """Return a configuration's fields, with each plugin's below its type; None if it is invalid."""
    try:
        document = json.loads(text)
        plugins = document.pop("plugins", None)
        if plugins is None:
            plugins = [document]
            document = {key: value for key, value in document.items() if key in _INHERITED}
        for plugin in plugins:
            own = {key: value for key, value in plugin.items() if key not in _INHERITED}
            if plugin["type"] == "portmap":
                own["capabilities"] = {"portMappings": False, **(own.get("capabilities") or {})}
            document[str(plugin["type"])] = own
    except MALFORMED:
        return None
    return dict(document)


def ignored_when_installed(text: str, file: str) -> Iterator[str]:
    """Describe what the built-in plugins do not apply; the kubelet reports an invalid file."""
    known = {path.partition(".")[0] for path in INSTALLED}
    fields = {
        name: value
        for name, value in (fields_of(text) or {}).items()
        if name in known or not (isinstance(value, dict) and value.get("type") == name)
    }
    return ignored_fields(fields, INSTALLED, file)
