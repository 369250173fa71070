"""A node's host network namespaces: one for each emulated namespace that needs it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.linux import freezer, link_device, real_connections
from podwire.emulator.host.linux.core.interface import interface_of, ipv6_addresses
from podwire.emulator.host.linux.core.router_state import describe_devices
from podwire.emulator.host.linux.core.users import Lookup
from podwire.emulator.host.linux.host_link import HostLink
from podwire.emulator.host.linux.route_import import RouteImport
from podwire.emulator.host.linux.router_link import RouterLink
from podwire.emulator.host.linux.runner_client import RunnerClient, RunnerError
from podwire.emulator.net.faults import CRASH, HANG

if TYPE_CHECKING:
    import logging
    from collections.abc import Callable, Collection, Sequence

    from podwire.emulator.host.linux.core.interface import Interface
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

NIC: Final = "eth0"
# The interval for copying changed addresses and routes to the host, as when another node joins.
FOLLOW_S: Final = 0.5
NO_IPV6: Final = "the host's kernel has no IPv6, so real programs have only IPv4"


class Started(NamedTuple):
    """A program; ``ended`` gets its exit code, ``terminal`` is the master of its tty or -1.

    ``pid`` is its number for the runner, ``process`` that of the host.
    """

    pid: int
    ended: asyncio.Future[int]
    terminal: int
    process: int


class HostNamespace:
    """A real network namespace with the addresses of an emulated one.

    ``network`` is its descriptor, valid until ``gone`` is set.
    """

    routes: RouteImport

    def __init__(self, ns: NetNs, interface: Interface, network: int) -> None:
        self.ns = ns
        self.interface = interface
        self.network = network
        self.gone = asyncio.Event()
        # Called when it is gone, before the runner begins to terminate its programs.
        self.on_gone: set[Callable[[], None]] = set()
        # Of a router: the devices' states that the runner has.
        self.devices: list[dict[str, Any]] = []


class HostNamespaces:
    """The host namespaces of one kernel, and their runner, which runs only while there are any."""

    def __init__(self, kernel: Kernel, log: logging.Logger, links: Sequence[str] = ()) -> None:
        """``links`` are the interfaces of a machine that a real routing daemon may run."""
        self._links = links
        self._kernel = kernel
        self._log = log
        self._has_ipv6 = link_device.has_ipv6()
        self._host_namespaces: dict[str, HostNamespace] = {}
        self._lock = asyncio.Lock()
        self._runner: RunnerClient | None = None
        # Whether a namespace is being created, which keeps the runner alive.
        self._is_making = False
        self._timer: asyncio.TimerHandle | None = None
        self._generation = 0
        # The exit codes of started programs, by the runner's PIDs.
        self._exits: dict[int, asyncio.Future[int]] = {}

    @property
    def user_namespace(self) -> int:
        """A descriptor of the user namespace that owns them."""
        assert self._runner is not None, "get() a namespace first"
        return self._runner.user_namespace

    @property
    def first_user(self) -> int:
        """The first subordinate user that containers can have, 0 without any."""
        assert self._runner is not None, "get() a namespace first"
        return self._runner.first_user

    def links_of(self, ns: NetNs) -> Sequence[str]:
        """Return the interfaces that real programs see separately, and may administer."""
        return self._links if ns is self._kernel.root else ()

    def warning_for(self, ns: NetNs) -> str:
        """Return why real programs lack the IPv6 addresses of ``ns``, or ""."""
        if not ipv6_addresses(ns):
            return ""
        if self.links_of(ns):
            return "real programs on routers have only link-local IPv6 addresses"
        return "" if self._has_ipv6 else NO_IPV6

    def find(self, ns: NetNs) -> HostNamespace | None:
        """Return the host network namespace of ``ns``, if it has one."""
        return self._host_namespaces.get(ns.name)

    async def get(self, ns: NetNs, hostname: str) -> HostNamespace:
        """Return the host network namespace of ``ns``, and create it if needed.

        Raises PodwireError if the host does not allow it, UsageError if ``ns`` has no eth0.
        """
        ns.kernel.expose(ns)
        async with self._lock:
            found = self._host_namespaces.get(ns.name)
            if found is None or found.ns is not ns:
                self._is_making = True
                try:
                    found = await self._make(ns, hostname, self.links_of(ns))
                finally:
                    self._is_making = False
                    self._close_unused()
            return found

    async def _make(self, ns: NetNs, hostname: str, links: Sequence[str]) -> HostNamespace:
        interface = interface_of(ns, NIC, with_ipv6=self._has_ipv6)
        if links:
            interface = interface._replace(addresses=(), routes=())
        if self._runner is None:
            runner = RunnerClient(self._runner_ended, self._program_ended)
            try:
                await runner.start()
            except BaseException:
                runner.close()
                raise
            self._runner = runner
        try:
            _, (link_fd, network) = await self._runner.call(
                "sandbox", name=ns.name, hostname=hostname, interface=interface.message()
            )
        except RunnerError as error:
            raise PodwireError(
                f"cannot create a host network namespace: {error}; run 'podwire doctor' to see "
                "what is missing"
            ) from None
        except asyncio.CancelledError:
            self._end(ns.name)
            raise
        host_ns = HostNamespace(ns, interface, network)
        descriptors = await self._complete(host_ns, link_fd, links)
        loop, on_closed = asyncio.get_running_loop(), partial(self._unplugged, host_ns)
        if links:
            devices = dict(zip(links, descriptors, strict=True))
            RouterLink(devices, ns, loop, on_closed, self._has_ipv6)
        else:
            mac = bytes.fromhex(interface.mac)
            has_server = partial(real_connections.has_server, network)
            tcp_sockets = partial(real_connections.tcp_sockets, network)
            HostLink(link_fd, ns, mac, loop, on_closed, self._has_ipv6, has_server, tcp_sockets)
        self._host_namespaces[ns.name] = host_ns
        if self._timer is None:
            self._follow_later()
        return host_ns

    async def _complete(
        self, host_ns: HostNamespace, link_fd: int, links: Sequence[str]
    ) -> list[int]:
        """Add a router's other devices, watch the routes, and return all devices' descriptors."""
        ns, runner, descriptors = host_ns.ns, self._runner, [link_fd]
        netlink: list[int] = []
        try:
            if runner is None:
                raise RunnerError(0, "the runner of real programs has exited")
            host_ns.devices = describe_devices(ns, links, ()) if links else []
            for device in host_ns.devices[1:]:
                descriptors += (await runner.call("add_device", name=ns.name, interface=device))[1]
            for device in host_ns.devices:
                await runner.call("follow_router", name=ns.name, device=device)
            response, netlink = await runner.call("watch_routes", name=ns.name)
            if ns.name not in self._kernel.netns_names():
                raise PodwireError("its network namespace was removed during setup")
        except BaseException as error:
            for descriptor in (*descriptors, *netlink):
                os.close(descriptor)
            self._forget(host_ns)
            if isinstance(error, RunnerError):
                raise PodwireError(f"cannot set up the real interfaces: {error}") from None
            raise
        names = {response["numbers"][name]: name for name in links or (NIC,)}
        host_ns.routes = RouteImport(netlink, names, ns, self._log)
        return descriptors

    async def start(self, operation: str, streams: Sequence[int], **fields: Any) -> Started:
        """Start a program: ``run`` and ``exec`` of the runner; raises RunnerError."""
        if self._runner is None:
            raise RunnerError(0, "the runner of real programs has exited")
        response, descriptors = await self._runner.call(operation, streams, **fields)
        ended = self._exit_of(response["pid"])
        ended.add_done_callback(lambda _: self._exits.pop(response["pid"], None))
        terminal = descriptors[0] if descriptors else -1
        return Started(response["pid"], ended, terminal, response["process"])

    async def look_up_user(self, layers: str, names: Sequence[str], user: str) -> Lookup:
        """Look for a user's name in an image's layers; raises RunnerError."""
        if self._runner is None:
            raise RunnerError(0, "the runner of real programs has exited")
        response, _ = await self._runner.call("look_up_user", layers=layers, names=names, user=user)
        return Lookup(response["result"])

    def kill(self, pid: int, number: int) -> None:
        """Send a signal to such a program; raises RunnerError if the runner has exited."""
        if self._runner is None:
            raise RunnerError(0, "the runner of real programs has exited")
        self._runner.notify("kill", pid=pid, signal=number)

    def apply_fault(self, ns: NetNs, kind: str, parents: Collection[int] = ()) -> None:
        """Kill (CRASH), freeze (HANG) or thaw all processes in a pod, however they were started.

        With ``parents``, the network is shared, and only the programs that they started are meant.
        """
        if (host_ns := self._host_namespaces.get(ns.name)) is not None:
            network = os.fstat(host_ns.network).st_ino
            found = freezer.mounts_below(parents, network) if parents else {network}
            of_kind = "mnt" if parents else "net"
            if kind == CRASH:
                freezer.kill(found, of_kind)
            elif kind == HANG:
                freezer.freeze(found, of_kind)
            else:
                freezer.thaw(found, of_kind)

    def _exit_of(self, pid: int) -> asyncio.Future[int]:
        return self._exits.setdefault(pid, asyncio.get_running_loop().create_future())

    def _program_ended(self, pid: int, code: int) -> None:
        ended = self._exit_of(pid)
        if not ended.done():
            ended.set_result(code)

    def _unplugged(self, host_ns: HostNamespace) -> None:
        if self._host_namespaces.get(host_ns.ns.name) is host_ns:
            del self._host_namespaces[host_ns.ns.name]
        host_ns.routes.close()
        self._forget(host_ns)

    def _forget(self, host_ns: HostNamespace) -> None:
        host_ns.gone.set()
        for callback in host_ns.on_gone:
            callback()
        os.close(host_ns.network)
        self._end(host_ns.ns.name)
        self._close_unused()

    def _end(self, name: str) -> None:
        """Have the runner forget a sandbox."""
        if self._runner is not None:
            with contextlib.suppress(RunnerError):  # it hangs; its exit frees everything
                self._runner.notify("end", name=name)

    def _close_unused(self) -> None:
        if self._runner is not None and not (self._host_namespaces or self._is_making):
            self._runner.close()

    def _runner_ended(self) -> None:
        """Report the runner's programs as killed, and disconnect the links of all namespaces."""
        self._runner = None
        exits, self._exits = self._exits, {}
        for ended in exits.values():
            if not ended.done():
                ended.set_result(128 + signal.SIGKILL)
        for host_ns in list(self._host_namespaces.values()):
            if isinstance(host_ns.ns.delivery, HostLink):
                host_ns.ns.delivery.unplug()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def close(self) -> None:
        """End the runner, and all programs in the namespaces."""
        for host_ns in self._host_namespaces.values():
            host_ns.on_gone.clear()  # the node is gone, not its pods
        if self._runner is not None:
            self._runner.close()

    def _follow_later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(FOLLOW_S, self._follow)

    def _follow(self) -> None:
        """Copy changes of the emulated interfaces to the host namespaces."""
        if self._generation != self._kernel.generation and self._runner is not None:
            self._generation = self._kernel.generation
            for host_ns in self._host_namespaces.values():
                try:
                    host_ns.routes.follow_deletions()
                    if host_ns.devices:
                        _follow_router(self._runner, host_ns, self._links)
                    elif NIC in host_ns.ns.devices:
                        _follow_interface(self._runner, host_ns, self._has_ipv6)
                except (RunnerError, UsageError) as error:
                    self._log.warning(
                        "real programs in %s do not see its new addresses and routes: %s",
                        *(host_ns.ns.name or "the node's network", error),
                    )
        self._follow_later()


def _follow_interface(runner: RunnerClient, host_ns: HostNamespace, with_ipv6: bool) -> None:
    interface = interface_of(
        host_ns.ns, NIC, with_ipv6=with_ipv6, imported=host_ns.routes.installed
    )
    if interface != host_ns.interface:
        host_ns.interface = interface
        runner.notify("follow", name=host_ns.ns.name, interface=interface.message())


def _follow_router(runner: RunnerClient, host_ns: HostNamespace, links: Sequence[str]) -> None:
    before = host_ns.devices
    host_ns.devices = describe_devices(host_ns.ns, links, host_ns.routes.installed)
    for device in host_ns.devices:
        if device not in before:
            runner.notify("follow_router", name=host_ns.ns.name, device=device)
