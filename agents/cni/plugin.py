"""The plugins flannel and bridge, with host-local as their IPAM.

Each sandbox's configuration is kept for DEL, and its result in ``/var/lib/cni/results``.  All paths
are below the node's root directory.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.cni import masquerade, shapes
from podwire.agents.cni.bridge import BridgeConf, BridgePlugin, container_routes
from podwire.agents.cni.call import PluginInput, current_input
from podwire.agents.cni.conf import default_conf, parse_conf
from podwire.agents.cni.delegate import render_delegate
from podwire.agents.cni.errors import NOT_INITIALIZED, CniError
from podwire.agents.cni.hostlocal import HostLocal
from podwire.agents.cni.result import AddressConf, CniResult
from podwire.agents.cni.subnetenv import SUBNET_FILE, SubnetEnv, missing_file, parse_subnet_env
from podwire.emulator.base import fast_json, linux
from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.base.files.read_file import read_file
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Collection, Iterable

    from podwire.emulator.base.eras import CniBehavior
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.net.stack.kernel import Kernel

# Where host-local keeps a folder for each network.
DATA_DIR = "/var/lib/cni/networks"
# ``json.dumps`` would make an encoder for each pod.
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


class _Delegated(NamedTuple):
    """What flannel's plugin has bridge do, which is the same for every pod."""

    conf: PluginInput
    env: SubnetEnv | None
    document: dict[str, Any]
    text: bytes
    bridge: BridgeConf
    ipam: HostLocal


class BridgePort(NamedTuple):
    """The node's end of a running pod's link."""

    veth: str
    addresses: tuple[AddressConf, ...]
    conf: BridgeConf
    bridge_mac: str


class NodeCni:
    """The plugins on one node.

    ``root_dir`` is the node's root directory on the host's disk.
    ``conf`` is the path below the root and the text of the network configuration, by default
    flannel's.  With ``installs``, that file is written.
    """

    def __init__(
        self,
        kernel: Kernel,
        root_dir: Path,
        *,
        behavior: CniBehavior = MODERN.cni,
        rng: random.Random,
        conf: tuple[str, str] | None = None,
        installs: bool = True,
    ) -> None:
        self._kernel = kernel
        self._root = root_dir
        # Paths of files that each pod needs are texts: pathlib would take longer than the files.
        self._root_text = str(root_dir)
        self._behavior = behavior
        self._bridge = BridgePlugin(kernel, behavior=behavior, rng=rng)
        self._delegated: _Delegated | None = None
        self._had_subnet_file = False
        # By container ID.
        self.ports: dict[str, BridgePort] = {}
        self._last_port: BridgePort | None = None
        self.conf_file, text = conf or default_conf(legacy=behavior.has_legacy_config)
        file = self._path(self.conf_file)
        self._default = PluginInput(parse_conf(text, str(file)).plugins[0], str(file))
        if not installs:
            return
        installed = KeptFile(file, logging.getLogger("podwire.cni"))
        if conf is None:
            installed.write_default(text)
        else:
            installed.write(text)

    def ready(self) -> str | None:
        """None when pods can be added, else the message of the container runtime.

        A booting node waits for subnet.env.  If the file disappears later, only ``add`` fails.
        """
        if self._conf().document["type"] != "flannel" or self._had_subnet_file:
            return None
        self._had_subnet_file = os.path.exists(self._root_text + SUBNET_FILE)
        return None if self._had_subnet_file else NOT_INITIALIZED

    def remove_subnet_file(self) -> None:
        """Delete the subnet.env of an earlier boot, and wait for a new one."""
        self._path(SUBNET_FILE).unlink(missing_ok=True)
        self._had_subnet_file = False

    def add(
        self,
        container_id: str,
        netns: str,
        *,
        ifname: str = "eth0",
        preferred: Collection[int] = (),
    ) -> CniResult:
        """Give the sandbox's network namespace an interface with its addresses.

        A repeated call returns the cached result.  After a CniError nothing stays allocated.  For
        ``preferred`` see ``HostLocal.add``.
        """
        conf = self._conf()
        cached = self._cached(conf.document["name"], container_id, ifname)
        if cached is not None:
            return cached
        _, _, delegate, text, bridge, ipam = self._delegate(conf)
        saved = self._saved_path(container_id)
        _write(saved, text)
        try:
            leases = ipam.add(delegate["ipam"], container_id, ifname, preferred=preferred)
            addresses = tuple(
                AddressConf(each.ip, each.range.subnet.length, each.range.gateway, 2)
                for each in leases
            )
            routes = container_routes(bridge, delegate["ipam"], addresses)
            result = self._bridge.add(bridge, addresses, routes, netns=netns, ifname=ifname)
            for lease in leases if delegate.get("ipMasq") else ():
                ip, subnet = format_ip(lease.ip), str(lease.range.subnet)
                masquerade.set_up(self._kernel.root, delegate["name"], container_id, ip, subnet)
        except CniError, UsageError:
            ipam.delete(container_id, ifname)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(saved)
            raise
        self._cache(conf.document, container_id, ifname, netns, result)
        on_node, veth, _ = result.interfaces
        self._last_port = BridgePort(veth.name, addresses, bridge, on_node.mac)
        self.ports[container_id] = self._last_port
        if delegate.get("ipMasq"):
            chain = masquerade.chain_name(delegate["name"], container_id)
            return result._replace(masquerade_chain=chain)
        return result

    def wants(self) -> Wants:
        """Declare the bridge and the ports of the running pods."""
        from podwire.agents.cni.wants import bridge_wants, idle_bridge_wants

        if self._last_port is not None and not self.ports:
            return idle_bridge_wants(self._last_port, self._kernel.root)
        return bridge_wants([*self.ports.values()])

    def delete(self, container_id: str, netns: str, *, ifname: str = "eth0") -> None:
        """Undo ``add``; missing parts are no error, as the specification requires."""
        self.ports.pop(container_id, None)
        saved = self._saved_path(container_id)
        if not os.path.exists(saved):
            return
        self._bridge.delete(netns=netns, ifname=ifname)
        for delegate in self._delegates_of(saved):
            held = ipam_of(self._root, delegate).delete(container_id, ifname)
            for ip in held if delegate.get("ipMasq") else ():
                root = self._kernel.root
                masquerade.tear_down(root, delegate["name"], container_id, format_ip(ip))
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._result_path(delegate["name"], container_id, ifname))
        with contextlib.suppress(FileNotFoundError):
            os.unlink(saved)

    def _delegates_of(self, saved: str) -> list[dict[str, Any]]:
        """The configuration with which a container was added; all networks if that is damaged.

        A crash of the machine or a full disk can leave an empty file, which must not keep the
        node from starting.
        """
        with contextlib.suppress(OSError, *MALFORMED), open(saved, encoding="utf-8") as file:
            delegate = json.load(file)
            if isinstance(delegate, dict) and delegate.keys() >= {"name", "ipam"}:
                return [delegate]
        networks = self._path(DATA_DIR)
        names = sorted(path.name for path in networks.glob("*") if path.is_dir())
        return [{"name": name, "ipam": {}, "ipMasq": True} for name in names]

    def collect(self, live: Collection[str]) -> tuple[str, ...]:
        """Clean up sandboxes that are not in ``live`` (CNI 1.1's GC); returns their sorted IDs.

        After a restart of the node's process, no sandbox is live.
        """
        try:
            names = os.listdir(f"{self._root_text}/var/lib/cni/flannel")
        except FileNotFoundError, NotADirectoryError:
            return ()
        # A name with a dot is that of a record whose writer was killed.
        dead = sorted(name for name in {*names}.difference(live) if not name.startswith("."))
        for container_id in dead:
            self.delete(container_id, f"cni-{container_id}")
        return tuple(dead)

    def _conf(self) -> PluginInput:
        return current_input() or self._default

    def _subnet_env(self, path: str) -> SubnetEnv:
        try:
            text = read_file(self._root_text + _absolute(path))
        except FileNotFoundError:
            raise missing_file(path, legacy=self._behavior.has_legacy_errors) from None
        return parse_subnet_env(text, path=path)

    def _delegate(self, conf: PluginInput) -> _Delegated:
        plugin, env = conf.document, None
        context = f"error parsing configuration {conf.path}"
        if plugin["type"] == "flannel":
            shapes.check_shape(plugin, shapes.FLANNEL, context)
            env = self._subnet_env(plugin.get("subnetFile") or SUBNET_FILE)
        known = self._delegated
        if known is not None and (known.conf, known.env) == (conf, env):
            return known
        legacy = self._behavior.has_legacy_config
        document = plugin if env is None else render_delegate(plugin, env, legacy=legacy)
        shapes.check_shape(document, shapes.BRIDGE, context)
        for section, emulated in ((document, "bridge"), (document["ipam"], "host-local")):
            if (wanted := section.get("type", emulated)) != emulated:
                raise CniError(f'{conf.path}: cannot delegate to "{wanted}"; use "{emulated}"')
        text = _encode(document).encode()
        bridge, ipam = BridgeConf.parse(document), ipam_of(self._root, document)
        self._delegated = _Delegated(conf, env, document, text, bridge, ipam)
        return self._delegated

    def _path(self, path: str) -> Path:
        return self._root / path.lstrip("/")

    def _saved_path(self, container_id: str) -> str:
        return f"{self._root_text}/var/lib/cni/flannel/{container_id}"

    def _result_path(self, network: str, container_id: str, ifname: str) -> str:
        return f"{self._root_text}/var/lib/cni/results/{network}-{container_id}-{ifname}"

    def _cache(
        self, plugin: dict[str, Any], container_id: str, ifname: str, netns: str, result: CniResult
    ) -> None:
        version = plugin["cniVersion"]
        document = {
            "kind": "cniCacheV1",
            "containerId": container_id,
            "ifName": ifname,
            "networkName": plugin["name"],
            "netns": f"/var/run/netns/{netns}",
            "result": result.to_json("0.3.1" if version < "0.3" else version),
        }
        path = self._result_path(plugin["name"], container_id, ifname)
        _write(path, fast_json.dumps(document))

    def _cached(self, network: str, container_id: str, ifname: str) -> CniResult | None:
        try:
            with open(self._result_path(network, container_id, ifname), encoding="utf-8") as file:
                return CniResult.from_json(json.load(file)["result"])
        except (OSError, *MALFORMED):
            return None


def ipam_of(root_dir: Path, plugin: dict[str, Any]) -> HostLocal:
    """Return host-local for a plugin's configuration."""
    data_dir = _absolute(plugin["ipam"].get("dataDir") or DATA_DIR)
    return HostLocal(root_dir / data_dir.lstrip("/"), plugin["name"])


def release_addresses(
    root_dir: Path, plugins: Iterable[dict[str, Any]], container_id: str, ifname: str
) -> None:
    """Release a container's addresses in each readable network of host-local.

    A script can pass any configuration to host-local, so the network's name is unknown.
    """
    data_dirs = {DATA_DIR}
    for plugin in plugins:
        with contextlib.suppress(CniError, *MALFORMED):  # it has no valid dataDir
            data_dirs.add(_absolute(plugin["ipam"]["dataDir"]))
    for data_dir in sorted(data_dirs):
        for lock in sorted((root_dir / data_dir.lstrip("/")).glob("*/lock")):
            with contextlib.suppress(CniError, OSError):
                HostLocal(lock.parent.parent, lock.parent.name).delete(container_id, ifname)


def _absolute(path: str) -> str:
    """Resolve ".." in a configured path, so that it stays on the node's disk."""
    if not path.isprintable():
        raise CniError(f"invalid path {json.dumps(path)}")
    return os.path.normpath(f"/{path.lstrip('/')}")


def _write(path: str, data: bytes) -> None:
    """Write a file and, before the first one, its folder."""
    try:
        try:
            _write_new(path, data)
        except FileNotFoundError:
            Path(path).parent.mkdir(parents=True, exist_ok=True, mode=0o755)
            _write_new(path, data)
    except OSError as error:
        raise CniError(f"write {path}: {error.strerror}") from None


def _write_new(path: str, data: bytes) -> None:
    """Write the record of a container, of which nothing is left if the disk is full.

    Like the real plugins' it is not renamed into its place, which takes as long as all the rest.  A
    node that is killed while writing leaves an empty file, which readers must tolerate.
    """
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        if os.write(handle, data) < len(data):
            raise linux.error(linux.ENOSPC)
    except OSError:
        os.unlink(path)
        raise
    finally:
        os.close(handle)
