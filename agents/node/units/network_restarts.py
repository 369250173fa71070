"""Restarts the daemons of a pod network that only reads ``config.nodes``, when nodes are added.

Without ``peers_changed``, such a network would never learn of the new nodes.
The kernel and the first instance's plugin stay, so pods keep their addresses and connections.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node_base.underlay_map import UnderlayEntry
from podwire.agents.pod_network import NodeNetwork
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.net.addr import format_mac, parse_ip
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.emulator.host.control.supervisor_messages import ComponentStatus
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter

# A table, a chain and the text of a rule.
_Rule = tuple[str, str, str]

RETRY_S: Final = 0.5
# The supervisor may learn of a node later than this node does; it never lists the laptop.
MAX_LOOKUPS: Final = 20


class _Nodes(tuple[UnderlayEntry, ...]):
    """``config.nodes``, which records whether the network depends on it."""

    was_read = False

    def __iter__(self) -> Iterator[UnderlayEntry]:
        self.was_read = True
        return super().__iter__()

    def __getitem__(self, index: Any) -> Any:
        self.was_read = True
        return super().__getitem__(index)


class NetworkRestarts:
    """Creates and runs a node's ``NodeNetwork``; ``on_restart`` receives each later instance."""

    def __init__(self, machine: Machine, on_restart: Callable[[NodeNetwork], None]) -> None:
        self._machine = machine
        self._on_restart = on_restart
        self._nodes = machine.config.nodes
        # The addresses of peers that have not been looked up yet.
        self._unknown: set[str] = set()
        self._known = {each.ip for each in (*self._nodes, *machine.config.machines)}
        self._has_unknown = asyncio.Event()
        self.pods = self._create()

    def _create(self) -> NodeNetwork:
        self._given = _Nodes(self._nodes)
        config = dataclasses.replace(self._machine.config, nodes=self._given)
        return config.pod_network.node(dataclasses.replace(self._machine, config=config))

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Pass changes to the network if it follows them, and otherwise note new peers."""
        follow = self.pods.peers_changed
        if getattr(follow, "__func__", None) is not NodeNetwork.peers_changed:
            follow(up, gone)
        elif self._given.was_read:
            self._unknown |= {each.ip for each in up} - self._known
            if self._unknown:
                self._has_unknown.set()

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run the network's daemons until cancelled."""
        current = daemon_env
        while True:
            async with asyncio.TaskGroup() as group:
                running = group.create_task(self.pods.run(current), name="network.daemons")
                self._nodes = await self._next_nodes()
                running.cancel()
            self._machine.env.log.info("restarting the pod network for %d nodes", len(self._nodes))
            current = self._without_repeated_rules(daemon_env)
            plugin, self.pods = self.pods.plugin, self._create()
            self.pods.plugin = plugin
            self._on_restart(self.pods)

    async def _next_nodes(self) -> tuple[UnderlayEntry, ...]:
        """Wait until the cluster has other nodes than the network knows."""
        name = self._machine.config.name
        while True:
            await self._has_unknown.wait()
            self._has_unknown.clear()
            nodes = await self._look_up()
            if nodes == self._nodes:
                continue
            if _position(name, nodes) == _position(name, self._nodes):
                return nodes
            self._machine.env.log.warning(
                "the pod network does not know of new nodes: an earlier node was removed, which "
                "may change the subnet of this one; restart the cluster"
            )

    async def _look_up(self) -> tuple[UnderlayEntry, ...]:
        """Return the nodes that a node would get if it started now."""
        config = self._machine.config
        socket = config.control_socket.with_stem("supervisor")
        wanted, self._unknown = self._unknown, set()
        nodes = self._nodes
        # Roles that were started one by one, and simulations, have no supervisor.
        for _ in range(MAX_LOOKUPS if socket.exists() else 0):
            with contextlib.suppress(PodwireError, OSError):
                async with SupervisorClient(socket) as supervisor:
                    status = await supervisor.status()
                others = {each.name for each in config.machines}
                nodes = tuple(
                    self._entry(each) for each in status["nodes"] if each["name"] not in others
                )
                listed = {each["ip"] for each in (*status["nodes"], *status["clients"])}
                self._known = listed
                if wanted <= listed:
                    break
            await asyncio.sleep(RETRY_S)
        return nodes

    def _entry(self, node: ComponentStatus) -> UnderlayEntry:
        name, ip = node["name"], node["ip"]
        mac, bgp = format_mac(mac_of(parse_ip(ip))), self._machine.config.pod_network.ports.bgp
        ports = node["vxlan_port"], node["carrier_port"], bgp
        return UnderlayEntry(name, ip, mac, node["underlay"], *ports, node.get("ip6", ""))

    def _without_repeated_rules(self, daemon_env: DaemonEnv) -> DaemonEnv:
        """Make daemons that become ready delete the iptables rules that they have added again."""
        root = self._machine.kernel.root
        filters = [root.netfilter.of(version) for version in self._machine.config.families]
        before = [Counter(rule for rule, _ in _rules(each)) for each in filters]

        def env_of(name: str) -> RoleEnv:
            env = daemon_env(name)

            def ready(info: str) -> None:
                for netfilter, rules in zip(filters, before, strict=True):
                    _delete_repeated(netfilter, rules)
                env.on_ready(info)

            return dataclasses.replace(env, on_ready=ready)

        return env_of


def _position(name: str, nodes: tuple[UnderlayEntry, ...]) -> int | None:
    return next((at for at, each in enumerate(nodes) if each.name == name), None)


def _delete_repeated(netfilter: Netfilter, before: Counter[_Rule]) -> None:
    seen: Counter[_Rule] = Counter()
    repeated = []
    for rule, number in _rules(netfilter):
        seen[rule] += 1
        if seen[rule] > before[rule] > 0:
            repeated.append((rule, number))
    for (table, chain, _), number in reversed(repeated):
        netfilter.restore(f"*{table}\n-D {chain} {number}\nCOMMIT\n")


def _rules(netfilter: Netfilter) -> Iterator[tuple[_Rule, int]]:
    """Yield the rules of the built-in chains with their numbers; declaring others flushes them."""
    for name, table in netfilter.tables.items():
        for chain in table.builtins:
            for number, rule in enumerate(table.chains[chain].rules, 1):
                yield (name, chain, rule.spec.save()), number
