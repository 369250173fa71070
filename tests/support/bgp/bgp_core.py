"""Builders and recorders for direct tests of the BGP speaker's core."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.core.config import Dest
from podwire.agents.bird.core.errors import BgpPeerError
from podwire.agents.bird.core.filters.language import (
    Accept,
    Filter,
    If,
    NetIn,
    NetPattern,
    Reject,
    Source,
)
from podwire.agents.bird.core.interfaces import Interface, InterfaceAddress
from podwire.agents.bird.core.machine.kernel import KernelNextHop, KernelRoute
from podwire.agents.bird.core.messages.attributes import AS_SEQUENCE, Attrs, build_path
from podwire.agents.bird.core.messages.message import (
    KEEPALIVE,
    MAX_EXTENDED_MESSAGE,
    OPEN,
    UPDATE,
    Framer,
    Open,
    message,
)
from podwire.agents.bird.core.net import Afi, Net, parse_address
from podwire.agents.bird.core.path import NextHop, Path
from podwire.agents.bird.core.routes.channel import Channel
from podwire.agents.bird.core.routes.nexthop import Resolver
from podwire.agents.bird.core.routes.rib import Table
from podwire.agents.bird.core.speaker import Speaker
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net import addr
from tests.support.bgp.bgp_restarts import INSIDE, capable
from tests.support.bgp.bgp_speakers import bgp, speaker_config
from tests.support.bgp.bgp_updates import update

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.bird.core.messages.capabilities import Capabilities

NET_A, NET_B, NET_C = (Net.parse(f"192.168.{third}.0/24") for third in (1, 2, 3))
# Their keys in a table.
A, B, C = NET_A.key, NET_B.key, NET_C.key
US, NEIGHBOR = addr.parse_ip("10.0.0.1"), addr.parse_ip("10.0.0.9")


def sequence(*asns: int) -> bytes:
    """Return an AS_PATH of one sequence."""
    return build_path([(AS_SEQUENCE, asns)])


def words(*values: int) -> bytes:
    """Return 32-bit values, as in a list of communities or clusters."""
    return b"".join(value.to_bytes(4, "big") for value in values)


def rejecting(*nets: Net) -> Filter:
    """Return a filter that rejects exactly these networks."""
    condition = NetIn(tuple(NetPattern.exactly(net) for net in nets))
    return Filter((If(condition, (Reject(),)), Accept()))


def peer_error(function: Callable[..., object], *arguments: object) -> tuple[int, int, bytes]:
    """Return the code, subcode and data of the NOTIFICATION that a call must cause."""
    with pytest.raises(BgpPeerError) as caught:
        function(*arguments)
    return caught.value.code, caught.value.subcode, caught.value.data


def split_messages(data: bytes) -> list[tuple[int, bytes]]:
    """Return the type and body of each message in a stream."""
    framer = Framer()
    framer.limit = MAX_EXTENDED_MESSAGE
    framer.feed(data)
    messages = []
    while some := framer.take():
        messages += some
    return messages


class FixedRandom(random.Random):
    """Always draws ``value``: with 0 a jittered timer has its full length, with 1 its least."""

    def __init__(self, value: float = 0.0) -> None:
        super().__init__(0)
        self.value = value

    def random(self) -> float:
        return self.value


class Recorder:
    """A listener that records each call as (method, *arguments, *keyword values)."""

    def __init__(self) -> None:
        self.calls: list[tuple] = []

    def __getattr__(self, method: str) -> Callable[..., None]:
        return lambda *args, **keywords: self.calls.append((method, *args, *keywords.values()))

    def take(self, *methods: str) -> list[tuple]:
        """Return the calls since the last time, of some methods or of all."""
        calls, self.calls = self.calls, []
        return [call for call in calls if not methods or call[0] in methods]


class Rib:
    """A table with its resolver."""

    def __init__(self, afi: Afi = Afi.IPV4) -> None:
        self.table = Table(afi)
        self.resolver = Resolver(self.table)

    def channel(self, name: str = "peer", source: Source = Source.BGP, **fields: object) -> Channel:
        """Return a new channel; by default that of an internal peer."""
        channel = Channel(name, source, self.table, self.resolver)
        for field, value in fields.items():
            assert hasattr(channel, field)
            setattr(channel, field, value)
        return channel

    def connect(self, net: str, dev: str = "eth0", gateway: bytes = b"") -> Channel:
        """Add a static route that resolves next hops, and return its channel."""
        channel = self.channel("static", Source.STATIC)
        path = Path(channel, Attrs(), 0.0, dest=Dest.UNICAST, nexthops=(NextHop(gateway, dev),))
        channel.announce([Net.parse(net).key], path)
        return channel


def route(channel: Channel, *, path_id: int = 0, at: float = 0.0, **attrs: object) -> Path:
    """Return a path; the channel's resolver resolves its ``next_hop``, if it has one."""
    hop = channel.resolver.entry(attrs["next_hop"]) if "next_hop" in attrs else None
    return Path(channel, Attrs(**attrs), at, path_id=path_id, hop=hop)


def nic(name: str, *addresses: str, **fields: object) -> Interface:
    """Return an interface that is up; addresses in fe80::/16 have the scope "link"."""
    parsed = []
    for text in addresses:
        address, length = text.split("/")
        scope = "link" if address.startswith("fe80:") else "global"
        parsed.append(InterfaceAddress(parse_address(address), int(length), scope))
    settings = {"up": True, "running": True, "mtu": 1500} | fields
    return Interface(index=1, name=name, addresses=tuple(parsed), **settings)


def kernel_route(net: Net, *gateways: str, **fields: object) -> KernelRoute:
    """Return a route through gateways on eth0, or a blackhole without any."""
    nexthops = tuple(KernelNextHop(parse_address(gateway), "eth0") for gateway in gateways)
    return KernelRoute(net, Dest.UNICAST if gateways else Dest.BLACKHOLE, nexthops, **fields)


class FakeKernel:
    """A ``KernelPort`` that, like Linux, keeps routes of different metrics side by side."""

    def __init__(self, *interfaces: Interface) -> None:
        self.nics = interfaces or (nic("eth0", "10.0.0.1/24"),)
        self.table: list[KernelRoute] = []
        self.reads = 0
        self.writes = 0
        # While this is set, each write fails with this text.
        self.error = ""

    @property
    def generation(self) -> object:
        return self.nics, tuple(self.table)

    def interfaces(self) -> tuple[Interface, ...]:
        return self.nics

    def routes(self) -> list[KernelRoute]:
        self.reads += 1
        return list(self.table)

    def replace(self, route: KernelRoute) -> None:
        self.delete(route)
        self.table.append(route)

    def delete(self, route: KernelRoute) -> None:
        if self.error:
            raise UsageError(self.error)
        self.writes += 1
        self.table = [
            old for old in self.table if (old.net, old.metric) != (route.net, route.metric)
        ]


class Bench:
    """A speaker 10.0.0.1 whose protocol "x" talks to a scripted neighbor 10.0.0.9.

    Time starts at 100, and timers have no jitter.  ``changes`` are fields of the protocol's
    configuration, ``daemon`` those of the speaker's.
    """

    def __init__(
        self,
        *,
        neighbor: str = "10.0.0.9",
        daemon: dict | None = None,
        kernel: FakeKernel | None = None,
        recover: bool = False,
        jitter: float = 0.0,
        **changes: object,
    ) -> None:
        self.now = 100.0
        self._neighbor, self._daemon, self._changes = neighbor, daemon or {}, changes
        self.speaker = Speaker(
            self._config(), FixedRandom(jitter), now=self.now, kernel=kernel, recover=recover
        )
        self.peer = self.speaker.peers["x"]
        # The connection that was established last.
        self.number = 0
        self._output: dict[int, bytes] = {}
        self.settle()

    def _config(self):
        protocol = bgp("x", self._neighbor, **self._changes)
        return speaker_config("10.0.0.1", [protocol], **self._daemon)

    def reconfigure(self, daemon: dict | None = None, **changes: object) -> None:
        """Change some fields of the configuration."""
        self._daemon = self._daemon | (daemon or {})
        self._changes |= changes
        self.speaker.configure(self._config(), now=self.now)
        self.peer = self.speaker.peers["x"]
        self.settle()

    def settle(self) -> None:
        """Let the speaker finish its work, and collect its output."""
        for _ in range(20):
            for number, data in self.speaker.data_to_send():
                self._output[number] = self._output.get(number, b"") + data
            if not self.speaker.has_work:
                return
            self.speaker.work(now=self.now)
        raise AssertionError("the speaker never finishes its work")

    def wait(self, seconds: float) -> None:
        """Let time pass, and expire each timer exactly when it is due."""
        deadline = self.now + seconds
        while (due := self.speaker.get_timer()) is not None and due <= deadline:
            self.now = max(self.now, due)
            self.speaker.handle_timer(now=self.now)
            self.settle()
        self.now = deadline

    def accept(self) -> int | None:
        """Connect as the neighbor."""
        number = self.speaker.accepted(self.peer.config.neighbor, now=self.now, port=5000)
        self.settle()
        return number

    def send(self, kind: int, body: bytes = b"", number: int = 0) -> None:
        """Send a message as the neighbor, by default on the session."""
        self.speaker.receive_data(number or self.number, message(kind, body), now=self.now)
        self.settle()

    def send_open(self, number: int, capabilities: Capabilities | None = None, **fields) -> None:
        """Send an OPEN; by default that of a neighbor that can restart gracefully."""
        asn = self.peer.config.peer_as
        opened = Open(asn, 240, NEIGHBOR, capabilities or capable(as4=asn))._replace(**fields)
        self.send(OPEN, opened.body(), number)

    def establish(self, capabilities: Capabilities | None = None, **fields: int) -> Bench:
        """Bring a session up."""
        self.number = self.accept()
        self.send_open(self.number, capabilities, **fields)
        self.send(KEEPALIVE)
        assert self.peer.session.number == self.number
        return self

    def announce(self, *keys: bytes) -> None:
        """Send routes with an empty AS_PATH, through the neighbor."""
        self.send(UPDATE, update(INSIDE, b"".join(keys)))

    def lose(self, reason: str = "", number: int = 0) -> None:
        """Break a connection, by default the session."""
        self.speaker.connection_lost(number or self.number, reason, now=self.now)
        self.settle()

    def sent(self, number: int = 0) -> list[tuple[int, bytes]]:
        """Take the messages that the speaker sent, by default on the session."""
        self.settle()
        return split_messages(self._output.pop(number or self.number, b""))

    def events(self, *kinds: type) -> list:
        """Take all events, and return those of some kinds."""
        return [event for event in self.speaker.take_events() if isinstance(event, kinds)]

    def keys(self) -> list[bytes]:
        """Return the networks in the IPv4 table."""
        return sorted(self.speaker.tables[Afi.IPV4].routes)
