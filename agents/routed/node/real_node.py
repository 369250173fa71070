"""A node on which ``routed`` is a real program: its configuration, and the routes that it adds."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import textwrap
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.routed.node.assembly import RoutedNode
from podwire.agents.routed.node.process import Process
from podwire.agents.routed.real_daemon import DaemonNode
from podwire.agents.routed.user_calls import call_user_code
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import ROUTED

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine, Misconfiguration
    from podwire.agents.routed.source import Source
    from podwire.emulator.host.role import RoleEnv

CONFIGURATION: Final = "routed.conf"
# Real protocols need several hellos before they exchange routes.
CONVERGENCE_S: Final = 15.0
# A node that needs no routes waits this long for the program to reject its configuration.
FIRST_EXIT_S: Final = 1.0


class _Setup(NamedTuple):
    """What the user's class has returned for this node."""

    argv: list[str]
    configuration: str


class RealDaemonNode(RoutedNode):
    """Runs a ``RoutingDaemon``."""

    def __init__(
        self, machine: Machine, source: Source, settings: Mapping[str, Any], subnet_len: int
    ) -> None:
        super().__init__(machine, source, settings, subnet_len)
        # Not on the node's disk: pods can write there, and the program runs unconfined.
        self._directory = machine.config.control_socket.with_suffix(f".{ROUTED}")
        # Of the running program.
        self._setup: _Setup | None = None
        self._is_starting = asyncio.Event()

    async def _until_converged(self) -> None:
        await self._is_starting.wait()
        await asyncio.sleep(FIRST_EXIT_S)
        await wait_for_event(self._router.has_all_routes, CONVERGENCE_S - FIRST_EXIT_S)

    async def _run_once(self, env: RoleEnv) -> BaseException:
        try:
            self._setup = self._configure()
        # The user's code can raise anything.
        except (Exception, SystemExit) as error:
            return error
        try:
            problem = await self._run_program(env, self._setup)
        except (PodwireError, OSError) as error:
            problem = str(error)
        finally:
            self._setup = None
        return UsageError(f"{self._source.path}: {problem}")

    async def _run_program(self, env: RoleEnv, setup: _Setup) -> str:
        self._dataplane.prepare_real_daemon()
        process = Process(self._machine, env.log)
        routes = await process.prepare()
        routes.rewrite = self._dataplane.through_tunnel
        routes.on_change = lambda: self._router.adopt_routes(routes.installed.values())
        # Some daemons cannot replace the routes of their crashed predecessor.
        routes.delete(key for key, route in routes.installed.items() if route.protocol != "boot")
        self._directory.mkdir(mode=0o700, exist_ok=True)
        (self._directory / CONFIGURATION).write_text(setup.configuration)
        env.log.info("running %s in %s", shlex.join(setup.argv), self._directory)
        self._is_starting.set()
        exited = await process.run(setup.argv, self._directory)
        return exited + quote_rejected_line(exited, setup.configuration)

    def _configure(self) -> _Setup:
        """Call the user's code, which can raise anything."""
        daemon, path = call_user_code(self._source.execute()), self._source.path
        daemon.settings = dict(self._settings)
        text, command = call_user_code(lambda: (daemon.configure(self._describe()), daemon.command))
        if not isinstance(text, str):
            raise UsageError(f"{path}: configure must return a string, got {text!r}")
        if not isinstance(command, str):
            raise UsageError(f"{path}: command must be a string, got {command!r}")
        try:
            program, *arguments = shlex.split(command) or [""]
        except ValueError as error:
            raise UsageError(f"{path}: command: {error}") from None
        if os.sep in program:
            program = os.path.join(os.path.dirname(path), program)
        return _Setup([program, *arguments], textwrap.dedent(text).strip() + "\n")

    def _describe(self) -> DaemonNode:
        config, router = self._machine.config, self._router
        addresses = router.directory.addresses
        neighbors = [name for name in router.neighbors if name in addresses]
        return DaemonNode(
            config.name,
            format_ip(config.ip),
            str(self._dataplane.subnet),
            str(config.pod_network.pod_cidr),
            {name: format_ip(addresses[name]) for name in neighbors},
            {name: router.link_cost(name) for name in neighbors},
        )

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Restart the program if an added node changes its configuration."""
        before = self._describe()
        super().peers_changed(up, gone)
        if self._setup is None or self._describe() == before:
            return
        try:
            is_current = self._configure() == self._setup
        except Exception, SystemExit:
            is_current = False  # the next run reports it
        if not is_current:
            self._machine.units[ROUTED].restart()

    def status(self) -> dict[str, Any]:
        """Add the program's working directory."""
        return super().status() | {"directory": str(self._directory)}

    def misconfigurations(self) -> Sequence[Misconfiguration]:
        """Return a recent exit, which need not be the file's fault: a program can crash."""
        name = self._machine.config.name
        return [
            each._replace(
                cause=f"{name}'s {ROUTED} has exited: {self._failure}.",
                remedy="It restarts by itself; if its log shows a mistake in the file, correct "
                "that, and stop and start the cluster.",
                command=("podwire", "exec", name, "--", "journalctl", "-u", ROUTED),
            )
            for each in super().misconfigurations()
        ]

    def faults(self) -> Sequence[str]:
        """Add a next hop without a link: protocols assume that all hosts of a subnet have one."""
        router = self._router
        unlinked = [
            f"{ROUTED} routes to {node} via {via}, which is not a neighbor; configure it to use "
            "the sender of a route as the next hop"
            for node, via in router.next_hops.items()
            if via not in router.neighbors
        ]
        return [*super().faults(), *unlinked[:1]]


def quote_rejected_line(output: str, configuration: str) -> str:
    """Quote the line that an error names, because a failed start removes the generated file."""
    found = re.search(rf"(?:{re.escape(CONFIGURATION)}:|\bline )(\d{{1,9}})", output)
    lines = configuration.splitlines()
    if found is None or not 1 <= (number := int(found[1])) <= len(lines):
        return ""
    return f" (line {number} is: {lines[number - 1].strip()})"
