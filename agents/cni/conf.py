"""CNI configurations on a node's disk, in /etc/cni/net.d."""

from __future__ import annotations

import functools
import json
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.cni.conf_checks import chain_warnings, conf_warnings
from podwire.agents.cni.errors import CniError
from podwire.agents.cni.versions import select_version
from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.files.read_file import read_file

if TYPE_CHECKING:
    from podwire.emulator.net.addr import Prefix

# Where container runtimes look for configurations, below the node's root.
CONF_DIR = "etc/cni/net.d"
# As written by multi-node/generic/worker-install.sh of coreos-kubernetes in 2017.
_CONF_2017 = """{
    "name": "podnet",
    "type": "flannel",
    "delegate": {
        "isDefaultGateway": true
    }
}
"""
# As installed by the install-cni container of kube-flannel.yml today.
_CONF_MODERN = """{
  "name": "cbr0",
  "cniVersion": "0.3.1",
  "plugins": [
    {
      "type": "flannel",
      "delegate": {
        "hairpinMode": true,
        "isDefaultGateway": true
      }
    },
    {
      "type": "portmap",
      "capabilities": {
        "portMappings": true
      }
    }
  ]
}
"""


def default_conf(*, legacy: bool) -> tuple[str, str]:
    """Return (path under the node's root, text) of the current or the ``legacy`` configuration."""
    if legacy:
        return "etc/kubernetes/cni/net.d/10-flannel.conf", _CONF_2017
    return "etc/cni/net.d/10-flannel.conflist", _CONF_MODERN


def bridge_conf(name: str, *subnets: Prefix, mtu: int = 0) -> tuple[str, str]:
    """Return (path, text) for pods in ``subnets`` on a bridge, which is their default gateway."""
    plugin = {
        "type": "bridge",
        "bridge": "cni0",
        "isDefaultGateway": True,
        "hairpinMode": True,
        **({"mtu": mtu} if mtu else {}),
        "ipam": {"type": "host-local", "ranges": [[{"subnet": str(each)}] for each in subnets]},
    }
    return chain_conf(name, plugin)


def chain_conf(name: str, plugin: dict[str, Any]) -> tuple[str, str]:
    """Return (path, text) for a network that consists of a plugin and portmap."""
    portmap = {"type": "portmap", "capabilities": {"portMappings": True}}
    document = {"name": name, "cniVersion": "0.3.1", "plugins": [plugin, portmap]}
    return f"{CONF_DIR}/10-{name}.conflist", json.dumps(document, indent=2) + "\n"


class NetworkConf(NamedTuple):
    """One network: its plugins in order, each with ``name`` and ``cniVersion`` inserted."""

    name: str
    cni_version: str
    plugins: tuple[dict[str, Any], ...]
    path: str
    # How a real node would treat the file differently.
    warnings: tuple[str, ...] = ()
    # Whether libcni would append the plugins in the directory that has the network's name.
    allows_plugin_files: bool = False

    @property
    def types(self) -> list[str]:
        """The types of the plugins."""
        return [plugin["type"] for plugin in self.plugins]


# Runtimes ask for it every second and for each pod.
@functools.lru_cache(maxsize=4)
def parse_conf(text: str, path: str) -> NetworkConf:
    """Read a .conf (one plugin) or .conflist; raises CniError naming the file."""
    try:
        document = json.loads(text)
    except MALFORMED as error:
        raise CniError(f"error parsing configuration {path}: {error}") from None
    if not isinstance(document, dict) or not document.get("name"):
        raise CniError(f"error parsing configuration {path}: no 'name'")
    _check_file_name(document, "name", path)
    is_conflist = path.endswith(".conflist")
    version = select_version(document, is_list=is_conflist or "plugins" in document)
    plugins = document.get("plugins", [document])
    if not isinstance(plugins, list) or not plugins:
        raise CniError(f"error parsing configuration list {path}: no plugins")
    chained: list[dict[str, Any]] = []
    for plugin in plugins:
        if not isinstance(plugin, dict) or not plugin.get("type"):
            raise CniError(f"error parsing configuration {path}: missing 'type'")
        _check_file_name(plugin, "type", path)
        chained.append({**plugin, "name": document["name"], "cniVersion": version})
    return NetworkConf(
        document["name"],
        version,
        tuple(chained),
        path,
        (*conf_warnings(document, is_conflist=is_conflist), *chain_warnings(chained)),
        is_conflist and str(document.get("loadOnlyInlinedPlugins")).lower() != "true",
    )


def _check_file_name(document: dict[str, Any], field: str, path: str) -> None:
    """Reject a field that becomes a part of paths, unless it stays in their directory."""
    value = document[field]
    if not isinstance(value, str) or not value.isprintable() or "/" in value or value == "..":
        raise CniError(f"error parsing configuration {path}: '{field}' must be a name without '/'")


def load_conf(directory: Path | str) -> NetworkConf | None:
    """Return the directory's first configuration by name, which is the one that runtimes use."""
    try:
        names = sorted(os.listdir(directory))
    except FileNotFoundError:
        return None
    for name in names:
        path = f"{directory}/{name}"
        if name.endswith((".conf", ".conflist", ".json")) and not os.path.isdir(path):
            conf = parse_conf(read_file(path), path)
            return _with_plugin_files_warning(conf) if conf.name in names else conf
    return None


def _with_plugin_files_warning(conf: NetworkConf) -> NetworkConf:
    directory = Path(conf.path).parent / conf.name
    if not conf.allows_plugin_files or not any(directory.glob("*.conf")):
        return conf
    warning = (
        f"loading plugins from {conf.name}/*.conf is not emulated, so they have no effect; "
        "move them into 'plugins'"
    )
    return conf._replace(warnings=(*conf.warnings, warning))
