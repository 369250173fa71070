"""Assembles a node, for a process and for virtual time alike.

A node is an emulated kernel, its ``Uplink``, its ``Services`` and the servers through which users
operate it: the control channel (``control/handlers.py``) and sshd.
"""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.node_commands import container_commands
from podwire.agents.node.boot import boot, login_of, prepare_disk, root_shell
from podwire.agents.node.boot_script import BOOT_SCRIPT, BootScript
from podwire.agents.node.boundary.etcd_guard import EtcdGuard
from podwire.agents.node.commands import NodeCommands
from podwire.agents.node.control.handlers import Handlers
from podwire.agents.node.laptop import laptop_commands
from podwire.agents.node.platform import ProcessPlatform
from podwire.agents.node.services import Services
from podwire.agents.node.ssh_server import SshServer
from podwire.agents.node.uplink import Uplink

if TYPE_CHECKING:
    from podwire.agents.node.platform import Platform
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.userland.shell.context import ShellContext


async def run_node(config: NodeConfig, env: RoleEnv) -> None:
    """Run a node in this process until cancelled; it is ready when all of its daemons are.

    Raises UsageError for an address or port that is in use.
    """
    await Node(config, env, ProcessPlatform(config, env)).run()


class Node:
    """One machine of the cluster, from boot to shutdown."""

    def __init__(self, config: NodeConfig, env: RoleEnv, platform: Platform) -> None:
        self.config = config
        self.env = env
        self.platform = platform
        self.kernel = boot(config, env, platform.mtu)
        self.uplink = Uplink(config, env, platform, self.kernel)
        has_script = os.path.exists(config.root / BOOT_SCRIPT.lstrip("/"))
        self._boot_script = BootScript(env, self.shell) if has_script else None
        services_env = env if self._boot_script is None else self._boot_script.env
        self.services = Services(
            config, services_env, platform, self.kernel, self.uplink, self.shell
        )
        commands = NodeCommands(self.shell, config.era.tools)
        self._ssh = SshServer(commands, config.kubelet_token, env.log, login_of(config).user)
        self._etcd_guard = EtcdGuard(config, self.kernel, self.services.processes, platform.control)
        handlers = Handlers(
            config, env, self.kernel, self.uplink, self.services, self._etcd_guard, self.crash
        )
        self._control = handlers.server(commands)
        if "packets" in config.shows:
            from podwire.agents.node.terminal.packet_log import PacketLog

            PacketLog(config, env, self.uplink, handlers.samples).tap_sockets()

    async def run(self) -> None:
        """Start everything, and run until cancelled; see ``run_node``."""
        config, uplink = self.config, self.uplink
        script: asyncio.Task[None] | None = None
        try:
            self.services.faults.boot()
            await uplink.start(self._etcd_guard)
            prepare_disk(config, self.env.log)
            config.control_socket.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            await self._control.listen(str(config.control_socket), self.platform.control)
            await (
                self.services.faults.join()
            )  # changes could not be reported to this node until now
            await self._ssh.start(uplink.network, has_ipv6=bool(config.ip6))
            if self._boot_script is not None:
                script = asyncio.create_task(self._boot_script.run(), name="node.boot-script")
            await self.services.run()
        finally:
            if script is not None:
                script.cancel()
            self.services.close()
            await self._control.close()
            await self._ssh.close()
            self._etcd_guard.close()
            await uplink.close()

    async def until_connected(self) -> None:
        """Return when the startup barrier is over, and the pod network has reached its peers."""
        await self.uplink.barrier.wait()
        pods = self.services.pods
        if pods is not None and pods.connected is not None:
            await pods.connected.wait()

    def shell(self, **streams: Any) -> ShellContext:
        """Return a root shell with the commands of the pod network and the container runtime."""
        config, services = self.config, self.services
        commands = dict(
            laptop_commands(config) if services.pods is None else services.pods.commands
        )
        commands |= container_commands(services.kubelet, config.era.kubelet)
        if services.cni is not None:
            from podwire.agents.cni.hostlocal_command import host_local_command

            commands["host-local"] = host_local_command(config.root)
        if services.router is not None:
            commands |= services.router.commands
        if services.units or config.machine.kind == "router":
            from podwire.agents.node.units.commands import unit_commands  # few nodes get a shell

            commands |= unit_commands(services.units, services.change_unit)
        streams["processes"] = services.processes
        return root_shell(config, self.env, self.kernel, self.uplink.network, commands, **streams)

    def crash(self) -> None:
        """Stop as if all programs were killed: the kernel resets their connections first."""
        for name in self.kernel.netns_names():
            self.kernel.netns(name).sockets.reset_connections()
        self.uplink.transport.flush()
        # Other nodes reconnect immediately, and must not be accepted.
        self.platform.halt()
