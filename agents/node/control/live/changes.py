"""Tells an open map when to read a node again, and reports its traffic: ``NodeClient.changes``.

A ``NodeState`` is too expensive to build again and again only to find it unchanged.  The node
therefore compares *fingerprints*: cheap values that change with a part of that state.  They leave
out what moves in an idle cluster, such as the timers that keepalives restart.  A new field of
``NodeState`` that can change by itself belongs in one of them.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.sandbox import calls_of
from podwire.agents.node.control.live.traffic import metering
from podwire.agents.node.control.state import daemon_state, health
from podwire.agents.node.control.state.harmed_connections import anomalies
from podwire.agents.node.listeners import real_listeners
from podwire.emulator.base.notices import API_SERVER, ETCD
from podwire.emulator.net.steps import ROUTINE_DROPS
from podwire.emulator.userland.shell.changes.journal import journal_of

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Generator

    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_state import Counters, NodeReport
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

MIN_INTERVAL_S: Final = 0.1
# Changes that follow each other this closely are reported together.
SETTLE_S: Final = 0.05
# Daemons log what happens to their sessions, so silent ones are checked this many times less often.
SILENT_DAEMONS_SLOWDOWN: Final = 4


async def reports(
    kernel: Kernel, services: Services, interval_s: float, daemons_interval_s: float
) -> AsyncGenerator[NodeReport]:
    """Serve ``NodeClient.changes``; the hooks exist only meanwhile."""
    loop, woken = asyncio.get_running_loop(), asyncio.Event()
    fingerprints = _Fingerprints(kernel, services, daemons_interval_s)

    def relinked() -> None:
        fingerprints.link_changes += 1
        woken.set()

    def logged() -> None:
        fingerprints.have_daemons_acted = True
        woken.set()

    journals = [unit.journal.watchers for unit in services.units.values()]
    with (
        _called_by([kernel.watchers], woken.set),
        _called_by(journals, logged),
        _called_by([services.uplink.links.on_change], relinked),
        metering(kernel, services.config) as meter,
    ):
        while True:
            has_changed, has_failures = fingerprints.compare(loop.time())
            conversations = meter.take()
            yield {
                "has_changed": has_changed,
                "has_failures": has_failures,
                "conversations": conversations,
                "counters": _counters(kernel.root, services),
            }
            pause_s = interval_s / 2 if conversations else interval_s
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(pause_s, MIN_INTERVAL_S)):
                    # Routine events wake it too, such as an ARP reply or a daemon's message.
                    while not fingerprints.has_new_settings():
                        woken.clear()
                        await woken.wait()
                    await asyncio.sleep(SETTLE_S)


@contextlib.contextmanager
def _called_by(lists: list[list[Callable[[], None]]], hook: Callable[[], None]) -> Generator[None]:
    for hooks in lists:
        hooks.append(hook)
    try:
        yield
    finally:
        for hooks in lists:
            hooks.remove(hook)


class _Fingerprints:
    """The fingerprints of a node at its last report."""

    def __init__(self, kernel: Kernel, services: Services, daemons_interval_s: float) -> None:
        self._kernel = kernel
        self._services = services
        self._daemons_interval_s = daemons_interval_s
        # How often the faults of the node's links have changed.
        self.link_changes = 0
        # Whether they have logged something, or the settings have changed, since their last check.
        self.have_daemons_acted = False
        self._settings = self._current_settings()
        self._programs = _programs(kernel, services)
        self._failures = _failures(kernel, services)
        self._daemons = _daemons(services)
        self._daemons_read_at = asyncio.get_running_loop().time()

    def has_new_settings(self) -> bool:
        """Return whether devices, routes, rules, sysctls, link faults or units have changed."""
        return self._current_settings() != self._settings

    def compare(self, now: float) -> tuple[bool, bool]:
        """Renew the fingerprints; return ``has_changed`` and ``has_failures`` of a report."""
        known = self._settings, self._programs, self._daemons
        self.have_daemons_acted |= self.has_new_settings()
        self._settings = self._current_settings()
        self._programs = _programs(self._kernel, self._services)
        slowdown = 1 if self.have_daemons_acted else SILENT_DAEMONS_SLOWDOWN
        if now >= self._daemons_read_at + self._daemons_interval_s * slowdown - SETTLE_S:
            self.have_daemons_acted = False
            self._daemons = _daemons(self._services)
            self._daemons_read_at = now
        known_failures, self._failures = self._failures, _failures(self._kernel, self._services)
        has_changed = (self._settings, self._programs, self._daemons) != known
        return has_changed, self._failures != known_failures

    def _current_settings(self) -> object:
        generation = self._kernel.generation - self._kernel.routine_changes
        units = [(each.state, each.gate.is_healthy) for each in self._services.units.values()]
        return generation, self.link_changes, units


def _programs(kernel: Kernel, services: Services) -> object:
    """Return the fingerprint of the servers, kube-proxy's work, and the user's commands."""
    commands = () if kernel.journal is None else journal_of(kernel).entries
    return (
        [services.notices.outage(each) is None for each in (API_SERVER, ETCD)],
        services.applied.rules.reached,
        [ns.sockets.listening() for ns in _namespaces(kernel)],
        [real_listeners(services.host_namespace_of(ns)) for ns in _namespaces(kernel)],
        (len(commands), next(reversed(commands), None)),
    )


def _daemons(services: Services) -> object:
    """Return the fingerprint whose cost grows with the node's peers."""
    wants, pods = daemon_state.all_wants(services), services.pods
    sessions = (session for each in wants for session in each.sessions)
    return (
        [
            (each["address"], each["state"], each["error"], daemon_state.is_overdue(each))
            for each in sessions
        ],
        None if pods is None else ({**pods.detours()}, {**pods.link_problems()}),
        health.daemon_faults(services),
        health.misconfigurations(services),
        # CoreDNS builds a new server when it reloads its configuration.
        [replica().live for each in _sandboxes(services) for replica in each.name_servers],
    )


def _failures(kernel: Kernel, services: Services) -> object:
    """Return the fingerprint of the dropped packets, harmed connections and failed calls."""
    failed_calls = 0
    for sandbox in _sandboxes(services):
        for container in sandbox.call_logs:
            for log in calls_of(sandbox, container):
                failed_calls += sum(record.failures for record in log.records.values())
    drops = sum(each.packets for ns in _namespaces(kernel) for each in ns.drops.values())
    return drops, failed_calls, anomalies(kernel.root)


def _counters(root: NetNs, services: Services) -> Counters:
    nics = (root.devices.get(each.name) for each in services.config.machine.interfaces)
    drops = (each.packets for reason, each in root.drops.items() if reason not in ROUTINE_DROPS)
    return {
        "nic_bytes": {nic.name: nic.rx.bytes + nic.tx.bytes for nic in nics if nic is not None},
        "drops": sum(drops),
    }


def _namespaces(kernel: Kernel) -> list[NetNs]:
    return [kernel.netns(name) for name in kernel.netns_names()]


def _sandboxes(services: Services) -> list[Sandbox]:
    workers = services.kubelet.workers.values() if services.kubelet else ()
    return [worker.sandbox for worker in workers if worker.sandbox is not None]
