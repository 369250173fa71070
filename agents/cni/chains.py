"""The container runtime's part of CNI, which is the same for all pod networks.

Like containerd, it uses the first configuration in /etc/cni/net.d.  ADD runs its plugins in order,
each with the result of the previous one.  DEL runs them in reverse order, with the configuration
that ADD had, and also follows a failed ADD.  containerd uses the current configuration for DEL, so
a program that is no longer in it cannot keep a pod from being deleted.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from enum import Enum, auto
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni import portmap
from podwire.agents.cni.call import BIN_DIR, IFNAME, Call, given_input, pod_args
from podwire.agents.cni.chain_store import Chain, ChainStore
from podwire.agents.cni.conf import CONF_DIR, NetworkConf, chain_conf, load_conf, parse_conf
from podwire.agents.cni.errors import NOT_INITIALIZED, CniError, missing_plugin
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.disk_errors import message_on_machine
from podwire.emulator.base.rate_limited_warnings import RateLimitedWarnings

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from podwire.agents.cni.pod import PodLike, PodNetwork
    from podwire.emulator.host.control.node_state import ForeignCni
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.shell.context import ShellContext


class _Kind(Enum):
    """What implements a type of plugin."""

    # The plugin of the cluster's pod network.
    NETWORK = auto()
    BRIDGE = auto()
    PORTMAP = auto()
    TUNING = auto()
    # A file in /opt/cni/bin.
    PROGRAM = auto()
    NOT_EMULATED = auto()


_BUILT_IN: Final = {
    "bridge": _Kind.BRIDGE,
    "flannel": _Kind.BRIDGE,
    "portmap": _Kind.PORTMAP,
    "tuning": _Kind.TUNING,
    "bandwidth": _Kind.TUNING,
}
# Real nodes have these too, so a chain that lists one is valid without a script.
_OTHER_STANDARD_PLUGINS: Final = ("firewall", "loopback", "sbr", "vrf")


class CniRuntime:
    """The ``PodNetwork`` of a node's kubelet.

    ``network`` is the plugin of the cluster's pod network.  Its attribute ``conf_file`` is the path
    below ``root_dir`` of the configuration that it installs.  The plugin of another package may
    lack it, and then needs no file.  Its optional ``expect_pod()`` is called for each pod, also for
    one that another plugin connects.  ``shell(stdin=, stdout=, stderr=)`` returns the node's shell.
    """

    def __init__(
        self,
        network: PodNetwork,
        kernel: Kernel,
        root_dir: Path,
        env: RoleEnv,
        shell: Callable[..., ShellContext],
    ) -> None:
        self.plugin_type = network.plugin_type
        self._network = network
        self._kernel = kernel
        self._root = root_dir
        self._env = env
        self._shell = shell
        self._own_file: str = getattr(network, "conf_file", "")
        directory = os.path.dirname(self._own_file) or CONF_DIR
        self._conf_dir = f"{root_dir}/{directory}"
        # The configurations of 2017 have another directory, and no chains that could list portmap.
        self._implies_portmap = directory != CONF_DIR
        self._store = ChainStore(root_dir)
        # By the IDs of their sandboxes.
        self._chains = self._store.load()
        self._warnings = RateLimitedWarnings()
        # Those of the first configuration, which are logged once.
        self._logged_warnings: tuple[str, ...] = ()

    # Configuration

    def _conf(self) -> NetworkConf | None:
        conf = load_conf(self._conf_dir)
        if conf is None and not self._own_file:
            path, text = chain_conf(self.plugin_type, {"type": self.plugin_type})
            return parse_conf(text, f"{self._root}/{path}")
        if conf and self._implies_portmap and "portmap" not in conf.types:
            implied = {**portmap.PLUGIN, "name": self.plugin_type}
            return conf._replace(plugins=(*conf.plugins, implied))
        return conf

    def _is_own(self, conf: NetworkConf) -> bool:
        """Return whether the pod network has installed a file."""
        if self._own_file:
            return conf.path == f"{self._root}/{self._own_file}"
        return os.path.basename(conf.path).startswith("10-")

    def _kind(self, plugin_type: str, conf: NetworkConf) -> _Kind:
        if plugin_type == self.plugin_type:
            return _Kind.NETWORK
        # flannel's plugin contains bridge, and that of another package may wrap ``bridged_pods``.
        if plugin_type == "bridge" and (
            self.plugin_type == "flannel" or (not self._own_file and self._is_own(conf))
        ):
            return _Kind.NETWORK
        is_optional = plugin_type in _OTHER_STANDARD_PLUGINS and plugin_type != conf.types[0]
        if is_optional and not self._has_program(plugin_type):
            return _Kind.NOT_EMULATED
        return _BUILT_IN.get(plugin_type, _Kind.PROGRAM)

    def _has_program(self, plugin_type: str) -> bool:
        return os.path.isfile(f"{self._root}{BIN_DIR}/{plugin_type}")

    def _missing_programs(self, conf: NetworkConf) -> list[str]:
        programs = (each for each in conf.types if self._kind(each, conf) is _Kind.PROGRAM)
        return [each for each in programs if not self._has_program(each)]

    def ready(self) -> str | None:
        """Return None when pods can be added, else why not; a damaged file raises an error."""
        conf = self._conf()
        if conf is None:
            return self._network.ready() or NOT_INITIALIZED
        self._log_new_warnings(conf)
        for plugin in conf.plugins:
            if self._kind(plugin["type"], conf) is _Kind.NETWORK:
                with given_input(plugin, conf.path):
                    return self._network.ready()
        return None

    def _log_new_warnings(self, conf: NetworkConf) -> None:
        warnings = self._conf_warnings(conf)
        for text in warnings:
            if text not in self._logged_warnings:
                self._env.log.warning("%s", text)
        self._logged_warnings = warnings

    def _conf_warnings(self, conf: NetworkConf) -> tuple[str, ...]:
        return tuple(f"{conf.path.removeprefix(str(self._root))}: {each}" for each in conf.warnings)

    def missing_file(self) -> str | None:
        """Return the path of the pod network's file, if only a configuration is lacking."""
        with contextlib.suppress(PodwireError, OSError):
            if self._conf() is None and self._network.ready() is None:
                return f"/{self._own_file}"
        return None

    def foreign_conf(self) -> ForeignCni | None:
        """Describe a file other than the pod network's that is first, or has connected a pod."""
        try:
            first = self._conf()
        except CniError, OSError:
            return None
        chains = [each for each in self._chains.values() if not self._has_network(each.call.conf)]
        used = (first, *(each.call.conf for each in chains))
        conf = next((each for each in used if each and not self._is_own(each)), None)
        if conf is None:
            return None
        chains = [each for each in chains if each.call.conf.path == conf.path]
        return {
            "file": conf.path.removeprefix(str(self._root)),
            "is_first": conf is first,
            "has_network_plugin": self._has_network(conf),
            "missing_plugins": self._missing_programs(conf),
            "pod_ips": [ip for chain in chains for ip in chain.ips],
        }

    def _has_network(self, conf: NetworkConf) -> bool:
        """Return whether the pod network assigns the addresses; bridge takes them from the file."""
        return self.plugin_type != "bridge" and self.plugin_type in conf.types

    def wants(self) -> list[Wants]:
        """Declare the rules that the built-in plugins have written for each running pod."""
        from podwire.agents.cni.pod_rules import host_port_wants, masquerade_wants

        running = [each for each in self._chains.values() if each.is_complete]
        found = [wants for each in running for wants in masquerade_wants(each)]
        # A program declares nothing, and one with the capability forwards the ports itself.
        mapped = [each for each in running if each.call.mappings]
        mapped = [each for each in mapped if not self._may_forward_itself(each.call.conf)]
        if mapped:
            current = None
            with contextlib.suppress(CniError, OSError):
                current = self._conf()
            found += host_port_wants(mapped, current, self._kernel.root, self._root)
        return found

    def _may_forward_itself(self, conf: NetworkConf) -> bool:
        return any(
            self._kind(each["type"], conf) is _Kind.PROGRAM and portmap.gets_mappings(each)
            for each in conf.plugins
        )

    # ADD

    async def add(self, container_id: str, netns: str, pod: PodLike) -> Chain:
        """Connect a sandbox; a repeated call returns the first result."""
        known = self._chains.get(container_id)
        if known is not None and known.is_complete:
            return known
        conf = self._conf()
        if conf is None:
            raise CniError(NOT_INITIALIZED)
        if missing := self._missing_programs(conf):
            raise missing_plugin(missing[0])
        if expect_pod := getattr(self._network, "expect_pod", None):
            expect_pod()
        mappings = portmap.port_mappings(pod.obj)
        chain = Chain(Call(container_id, netns, conf, pod_args(pod.obj, container_id), mappings))
        kinds = [self._kind(each, conf) for each in conf.types]
        # The pod network keeps records itself, and what the rest does is lost in a reboot.
        if _Kind.PROGRAM in kinds or _Kind.BRIDGE in kinds:
            self._store.save(chain)
        self._chains[container_id] = chain

        has_network = False
        try:
            for plugin, kind in zip(conf.plugins, kinds, strict=True):
                with _attributed_to(plugin["type"]):
                    await self._add_plugin(kind, plugin, chain, pod)
                has_network |= kind is _Kind.NETWORK
            if not chain.ips:
                message = f"the result has no address for {IFNAME} in 'ips'"
                raise CniError(message, self._last_with_result(conf))
            if chain.is_stored:
                self._store.save(chain)
        except PodwireError, OSError:
            # If the pod network's own plugin has failed, it has already cleaned up.
            await self._abandon(chain, with_network=has_network)
            raise
        chain.warnings = self._conf_warnings(conf)
        if _Kind.PROGRAM in kinds:
            chain.warnings += self._check_result(chain)
        chain.is_complete = True
        return chain

    def _check_result(self, chain: Chain) -> tuple[str, ...]:
        """Log and return the warnings about a program's result."""
        from podwire.agents.cni.exchange import result_warning

        problem = result_warning(chain.result or {})
        if problem is None:
            return ()
        text = f'plugin type="{self._last_with_result(chain.call.conf)}": {problem}'
        self._warn("result", text)
        return (text,)

    def _last_with_result(self, conf: NetworkConf) -> str:
        """Return the plugin to blame for a result without addresses."""
        programs = [each for each in conf.types if self._kind(each, conf) is _Kind.PROGRAM]
        return (programs or conf.types)[-1]

    async def _add_plugin(
        self, kind: _Kind, plugin: dict[str, Any], chain: Chain, pod: PodLike
    ) -> None:
        call = chain.call
        if kind is _Kind.PORTMAP:
            for ip in chain.ips if call.mappings and portmap.gets_mappings(plugin) else ():
                portmap.forward_ports(
                    self._kernel, plugin["name"], call.container_id, call.netns, ip, call.mappings
                )
        elif kind is _Kind.TUNING:
            from podwire.agents.cni.tuning import adjust

            adjust(plugin, call.conf.path, self._kernel.netns(call.netns), self._env.log.warning)
        elif kind is _Kind.NOT_EMULATED:
            self._env.log.warning(
                "%s: '%s' is not emulated, and has no effect", call.conf.path, plugin["type"]
            )
        elif kind is _Kind.PROGRAM:
            from podwire.agents.cni.exchange import parse_result, pod_ips

            chain.result = parse_result(await self._run_program("ADD", plugin, chain))
            chain.ips = pod_ips(chain.result)
        else:
            network = self._network if kind is _Kind.NETWORK else self._bridge
            with given_input(plugin, call.conf.path):
                attachment = await network.add(call.container_id, call.netns, pod)
            # The plugins of other packages may have only ``ip``.
            chain.ips = getattr(attachment, "ips", ()) or (attachment.ip,)
            chain.masquerade_chain = getattr(attachment, "masquerade_chain", "")
            if chain.is_stored:
                from podwire.agents.cni.programs import observed_result

                chain.result = observed_result(self._kernel, call, chain.ips)

    # DEL

    async def delete(self, container_id: str, netns: str) -> None:
        """Undo ``add``; the first error stops the chain, and the kubelet retries all of it.

        The error of a program that is no longer configured is only logged.
        """
        chain = self._chains.get(container_id)
        if chain is None:
            await self._network.delete(container_id, netns)
            return
        chain.is_complete = False
        has_failed = False
        for plugin in reversed(chain.call.conf.plugins):
            try:
                await self._delete_plugin(plugin, chain)
            except (PodwireError, OSError) as error:
                if not self._is_former_program(plugin["type"], chain.call.conf):
                    raise
                has_failed = True
                self._log_skipped(plugin["type"], error)
        if has_failed:
            self._release_addresses(chain)
        self._forget(chain)

    def _is_former_program(self, plugin_type: str, former: NetworkConf) -> bool:
        """Return whether a plugin of ``former`` is a program that the node no longer uses."""
        if self._kind(plugin_type, former) is not _Kind.PROGRAM:
            return False
        try:
            current = self._conf()
        except CniError, OSError:
            return False  # The damaged file may still list it.
        return current is None or plugin_type not in current.types

    def _log_skipped(self, plugin_type: str, error: Exception) -> None:
        text = (
            f'plugin type="{plugin_type}" is no longer configured, so its pods are deleted '
            f"although its DEL failed: {message_on_machine(error, self._root)}. Their interfaces "
            "and host-local addresses are released; remove anything else that it has created"
        )
        self._warn(f"DEL of {plugin_type}", text)

    def _warn(self, about: str, text: str) -> None:
        if line := self._warnings.add(about, text, self._env.clock.monotonic()):
            self._env.log.warning("%s", line)

    def _release_addresses(self, chain: Chain) -> None:
        """Release what host-local has allocated for a program that could not do so.

        This must follow the whole chain, because other plugins find their rules by these addresses.
        The program's interfaces disappear with the network namespace.
        """
        from podwire.agents.cni.plugin import release_addresses

        release_addresses(self._root, chain.call.conf.plugins, chain.call.container_id, IFNAME)

    async def collect(self, live: list[str]) -> tuple[str, ...]:
        """Clean up sandboxes that are not in ``live``; returns their IDs."""
        dead = {key: self._chains[key] for key in sorted(self._chains.keys() - live)}
        # This comes first, because sandboxes that start while a program runs are not in ``live``.
        collected = await self._network.collect(live)
        async with asyncio.TaskGroup() as group:
            for chain in dead.values():
                cleanup = self._abandon(chain, with_network=False)
                if chain.is_stored:  # the time limits of programs must not add up
                    group.create_task(cleanup, name="cni.del")
                else:
                    await cleanup
        return tuple(sorted({*collected, *dead}))

    async def _abandon(self, chain: Chain, *, with_network: bool) -> None:
        """Give each plugin one DEL for a sandbox that no pod has, and only log the errors."""
        call, has_failed = chain.call, False
        for plugin in reversed(call.conf.plugins):
            if not with_network and self._kind(plugin["type"], call.conf) is _Kind.NETWORK:
                continue
            try:
                await self._delete_plugin(plugin, chain)
            except (PodwireError, OSError) as error:
                has_failed = True
                self._env.log.warning(
                    'sandbox %s: plugin type="%s" failed (delete): %s',
                    call.container_id,
                    plugin["type"],
                    message_on_machine(error, self._root),
                )
        if has_failed:
            self._release_addresses(chain)
        self._forget(chain)

    async def _delete_plugin(self, plugin: dict[str, Any], chain: Chain) -> None:
        call = chain.call
        kind = self._kind(plugin["type"], call.conf)
        with _attributed_to(plugin["type"]):
            if kind is _Kind.NETWORK:
                await self._network.delete(call.container_id, call.netns)
            elif kind is _Kind.BRIDGE:
                await self._bridge.delete(call.container_id, call.netns)
            elif kind is _Kind.PROGRAM:
                await self._run_program("DEL", plugin, chain)
            elif kind is _Kind.PORTMAP and call.mappings:
                portmap.tear_down(self._kernel.root, plugin["name"], call.container_id)

    def _forget(self, chain: Chain) -> None:
        self._chains.pop(chain.call.container_id, None)
        if chain.is_stored:
            self._store.remove(chain.call.container_id)

    # Plugins

    @cached_property
    def _bridge(self) -> PodNetwork:
        """The plugins bridge and flannel, where they are not the pod network's."""
        from podwire.agents.cni.plugin import NodeCni
        from podwire.agents.cni.runtime import SandboxNetwork

        return SandboxNetwork(NodeCni(self._kernel, self._root, rng=self._env.rng, installs=False))

    async def _run_program(self, command: str, plugin: dict[str, Any], chain: Chain) -> str:
        from podwire.agents.cni.programs import run_program

        log = self._env.log
        return await run_program(command, plugin, chain.call, chain.result, self._shell, log)


@contextlib.contextmanager
def _attributed_to(plugin_type: str) -> Iterator[None]:
    try:
        yield
    except CniError as error:
        error.plugin_type = plugin_type
        raise
