"""The unit ``bird`` of a router: one BGP speaker for each IP version that it has addresses of."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from podwire.agents.bird.families import merged, run_each
from podwire.agents.router.daemon import RouterBird
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.kernel import Kernel


class RouterSpeakers:
    """Runs a router's speakers together; the methods are those of ``RouterBird``."""

    def __init__(
        self, node: NodeConfig, kernel: Kernel, network: StackNetwork, name_of: Callable[[int], str]
    ) -> None:
        self._name = node.name
        versions = sorted({*map(ip_version, node.machine.addresses)})
        self._birds = {each: RouterBird(node, kernel, network, name_of, each) for each in versions}
        commands = (bird.commands.items() for bird in self._birds.values())
        self.commands = dict(itertools.chain(*commands))

    async def run(self, env: RoleEnv) -> None:
        """Run until cancelled."""
        await run_each(self._birds, env, lambda version, own: self._birds[version].run(own))

    def prepare_kill(self) -> None:
        """End the sessions without a NOTIFICATION."""
        for bird in self._birds.values():
            bird.prepare_kill()

    def wants(self, daemon: str) -> Wants:
        """Return the routes and sessions."""
        return merged([bird.wants(daemon) for bird in self._birds.values()])

    @property
    def lowest_version(self) -> RouterBird:
        """The speaker of the router's lowest IP version, which the map's protocol view shows."""
        return self._birds[min(self._birds)]

    def reasons(self, question: Question) -> list[Reason]:
        """Return what birdc has changed about the routes to an address."""
        birds = self._birds.values()
        return [each for bird in birds for each in bird.reasons(question, self._name)]

    async def until_settled(self, is_down: Callable[[], bool]) -> int:
        """Wait until the sessions are up and idle; return a count that grows with each update."""
        return sum([await bird.until_settled(is_down) for bird in self._birds.values()])
