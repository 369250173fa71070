"""Debian's babeld in network namespaces on one bridged segment; it needs root.

The bridge and its nftables rules are in a separate namespace, so the host's interfaces and firewall
stay unchanged.  Each node has only a /32 address, so all of its routes come from babeld.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.host.linux.calls import NEWNET, setns

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator, Sequence

    from tests.bench.networks.routing.graphs import Graph, Link

# Without split horizon, a node advertises routes on the interface from which it learned them.
CONFIGURATION: Final = "interface eth0 type wired split-horizon false"
# The fastest setup found that sends as much as gossip: the traffic goes to hellos instead of
# periodic updates, and metrics are not smoothed.  Unlike an interface's hello-interval, -H also
# shortens the delay before a request is repeated.
EQUAL_TRAFFIC: Final = ("-H", "0.28", "-M", "0", "-C", f"{CONFIGURATION} update-interval 16")
DEFAULT_TIMERS: Final = ("-C", CONFIGURATION)
# A relay forwards on the incoming interface, and must not redirect the sender to a cut link.
_SYSCTLS: Final = (
    "net.ipv4.conf.all.send_redirects=0",
    "net.ipv4.conf.eth0.send_redirects=0",
)
_CUT_RULES: Final = """
table bridge cuts {{
  chain forward {{
    type filter hook forward priority 0
    iifname . oifname {{ {pairs} }} drop
  }}
}}
"""


def why_not() -> str:
    """Return why babeld cannot run here, or an empty string."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    missing = [name for name in ("babeld", "ip", "nft", "sysctl") if not shutil.which(name)]
    return f"not installed: {', '.join(missing)}" if missing else ""


class BabelNetwork:
    """The running namespaces."""

    tunnel_bytes = 0

    def __init__(self, switch: str, namespaces: Sequence[str]) -> None:
        self._switch = switch
        self._namespaces = namespaces
        self.addresses = [_address(node) for node in range(len(namespaces))]

    async def listen(
        self, node: int, port: int, factory: Callable[[], asyncio.DatagramProtocol]
    ) -> Any:
        """See ``Endpoints``."""
        udp = _socket_in(self._namespaces[node])
        udp.bind((self.addresses[node], port))
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(factory, sock=udp)
        return transport

    async def read_file(self, node: int, path: str) -> str:
        """Return a file as a node sees it."""
        return await _run("ip", "netns", "exec", self._namespaces[node], "cat", path)

    async def cut(self, links: Sequence[Link]) -> None:
        """Drop all frames on these links, in both directions."""
        pairs = ", ".join(f"port{a} . port{b}, port{b} . port{a}" for a, b in links)
        rules = _CUT_RULES.format(pairs=pairs)
        await _run("ip", "netns", "exec", self._switch, "nft", "-f", "-", stdin=rules)

    async def heal(self) -> None:
        """Repair all links."""
        await _run("ip", "netns", "exec", self._switch, "nft", "delete table bridge cuts")


@contextlib.asynccontextmanager
async def babel_network(setup: Sequence[str], graph: Graph) -> AsyncIterator[BabelNetwork]:
    """Run one babeld with the options ``setup`` for each node of the graph, without cuts."""
    prefix = f"pw-babel-{os.getpid()}-{graph.name}"
    switch, namespaces = f"{prefix}-switch", [f"{prefix}-{node}" for node in range(graph.nodes)]
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="pw-babel-"))
        for name in (switch, *namespaces):
            stack.enter_context(_namespace(name))
        await _ip(switch, "link add segment up type bridge mcast_snooping 0")
        for node, name in enumerate(namespaces):
            await _connect(switch, name, node)
            daemon = stack.enter_context(_start_babeld(name, Path(folder, str(node)), setup))
            stack.callback(daemon.kill)
        yield BabelNetwork(switch, namespaces)


@contextlib.contextmanager
def _namespace(name: str) -> Iterator[None]:
    subprocess.run(["ip", "netns", "add", name], check=True)
    try:
        yield
    finally:
        subprocess.run(["ip", "netns", "delete", name], check=True)


async def _connect(switch: str, namespace: str, node: int) -> None:
    await _ip(
        switch, f"link add port{node} up master segment type veth peer eth0 netns {namespace}"
    )
    await _run("ip", "netns", "exec", namespace, "sysctl", "-w", *_SYSCTLS)
    await _ip(namespace, f"address add {_address(node)}/32 dev eth0")
    await _ip(namespace, "link set lo up")
    await _ip(namespace, "link set eth0 up")


def _start_babeld(namespace: str, files: Path, setup: Sequence[str]) -> subprocess.Popen[bytes]:
    options = ["-c", os.devnull, *setup]
    options += ["-I", f"{files}.pid", "-S", f"{files}.state", "-L", f"{files}.log"]
    return subprocess.Popen(["ip", "netns", "exec", namespace, "babeld", *options])


def _address(node: int) -> str:
    return f"10.99.0.{node + 1}"


def _socket_in(namespace: str) -> socket.socket:
    """Create a UDP socket, which stays in the namespace after this thread has left it."""
    with (
        Path("/proc/thread-self/ns/net").open() as home,
        Path("/run/netns", namespace).open() as target,
    ):
        setns(target.fileno(), NEWNET)
        try:
            return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        finally:
            setns(home.fileno(), NEWNET)


async def _ip(namespace: str, command: str) -> None:
    await _run("ip", "-n", namespace, *command.split())


async def _run(*argv: str, stdin: str = "") -> str:
    done = await asyncio.to_thread(
        subprocess.run, argv, input=stdin, stdout=subprocess.PIPE, text=True, check=True, timeout=60
    )
    return done.stdout
