"""A first machine's interconnect; the test plays its nodes and two machines on bare links."""

import asyncio
import contextlib
import datetime
import random
import socket
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from podwire.agents.node_base.port_list import PORTS, PortList
from podwire.cluster.components.nodes import node_configs
from podwire.cluster.multihost.interconnect import component, host_ports, stand_ins
from podwire.cluster.multihost.interconnect.component import Interconnect
from podwire.cluster.multihost.interconnect.core.envelope import UNDERLAY, Envelope
from podwire.cluster.multihost.interconnect.layout import layout_of
from podwire.cluster.multihost.link import enrollment
from podwire.cluster.multihost.link.dialer import Rejected, dial
from podwire.cluster.multihost.link.identity import Identity
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import Membership, make_plan
from podwire.cluster.spec.roster import Member, Roster, RosterNode
from podwire.cluster.state.credentials import Credentials
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.interconnect import InterconnectClient
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.host.sockets.core.peer_uid import PeerAdmission
from podwire.emulator.net.udp.held_ports import hold_port
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket
from tests.support.cluster.links import install_files
from tests.support.loopback import OWN_PREFIX, OWN_RANGE
from tests.support.waiting import until

HOST = {name: f"{OWN_PREFIX}.1.{at}" for at, name in enumerate("abc", 1)}
VXLAN, KUBELET = 8472, 10250


class Lab:
    def __init__(self, directory, stack):
        self.stack = stack
        with socket.create_server((f"{OWN_PREFIX}.0.9", 0)) as probe:
            self.address = probe.getsockname()
        plan = make_plan(load_spec(None), directory, OWN_RANGE)
        self.plan = replace(plan, member=Membership("a", self.address))
        plan.sockets.mkdir()
        self.identities = {"a": enrollment.make_first_identity(plan.pki, "a")}
        for name in "bc":
            application = enrollment.make_application(directory / name, name, 1, 0)
            signed = enrollment.sign_application(plan.pki, application, [HOST[name]])
            install_files(directory / name, signed.files)
            self.identities[name] = Identity.load(directory / name)
        members = (
            Member(name, (RosterNode(f"node-{name}", "", HOST[name]),), "", each.fingerprint, "")
            for name, each in self.identities.items()
        )
        self.roster = Roster(1, tuple(members))
        self.rosters = asyncio.Queue()
        self.env = RoleEnv(None, random.Random(1))
        self.received = {name: asyncio.Queue() for name in "bc"}

    async def run(self, ready):
        async def rosters():
            while True:
                yield (await self.rosters.get()).to_json()

        async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
            interconnect = Interconnect(self.plan, self.env, self.roster, group, stack)
            await interconnect.start()
            ready.set()
            await interconnect.follow(rosters())

    async def link(self, name):
        def attach(link):
            put = self.received[name].put_nowait
            link.on_datagram = lambda header, data: put((Envelope.parse(header), bytes(data)))

        link = await dial(self.address, self.identities[name], lambda *_: True, attach)
        self.stack.callback(link.close)
        await self.until_status(name, lambda status: status["route"] == "direct")
        return link

    async def until_status(self, name, condition):
        async with (
            asyncio.timeout(30),
            InterconnectClient(self.plan.socket("gateway")) as client,
            contextlib.aclosing(client.links()) as reports,
        ):
            async for report in reports:
                if condition(next(each for each in report if each["machine"] == name)):
                    return

    def udp(self, host, port=0):
        sock = UnderlaySocket((host, port))
        self.stack.callback(sock.close)
        return sock

    async def open_stream(self, link, kind, address, port=0, **fields):
        header = {"from": "b", "to": "a", "service": [kind, address, port], "source": ""}
        return await link.open_stream({**header, **fields})


@pytest.fixture
async def lab(monkeypatch):
    monkeypatch.setattr(host_ports, "POLL_S", 0.01)
    monkeypatch.setattr(component, "TICK_S", 0.01)
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        lab, ready = Lab(Path(directory), stack), asyncio.Event()
        task = asyncio.create_task(lab.run(ready))
        await until(lambda: ready.is_set() or task.done())
        assert ready.is_set(), task.exception()
        yield lab
        stack.close()
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        for _ in range(50):  # the TLS shutdowns
            await asyncio.sleep(0)


async def receive(sock):
    async with asyncio.timeout(30):
        while (batch := sock.receive()) is None:
            await asyncio.sleep(0.002)
    return batch


async def test_a_batch_keeps_its_source_and_stays_intact_in_both_directions(lab):
    link, node = await lab.link("b"), lab.udp(HOST["a"], VXLAN)
    sender, data = lab.udp(HOST["a"]), random.Random(1).randbytes(30_000)
    sender.send((HOST["b"], VXLAN), data, 1000)
    expected = Envelope(UNDERLAY, sender.address, (HOST["b"], VXLAN), 1000)
    assert await asyncio.wait_for(lab.received["b"].get(), 30) == (expected, data)
    # A node of this machine holds the same source port.
    with hold_port(0) as held:
        source = HOST["b"], held.getsockname()[1]
        link.send_datagram(Envelope(UNDERLAY, source, node.address, 1000).emit(), data)
        assert await receive(node) == (data, source, 1000)


async def test_the_first_machine_relays(lab):
    link, _ = await lab.link("b"), await lab.link("c")
    envelope = Envelope(UNDERLAY, (HOST["b"], 40000), (HOST["c"], VXLAN))
    link.send_datagram(envelope.emit(), b"hello")
    assert await asyncio.wait_for(lab.received["c"].get(), 30) == (envelope, b"hello")


async def test_drops_are_named_and_counted(lab):
    link, other = await lab.link("b"), lab.udp(HOST["a"])
    link.send_datagram(Envelope(UNDERLAY, (HOST["b"], 40000), other.address).emit(), b"x")
    link.send_datagram(Envelope(UNDERLAY, (HOST["c"], 40000), (HOST["a"], VXLAN)).emit(), b"x")
    other.send((HOST["c"], VXLAN), b"x", 0)
    expected = {"unknown destination": 1, "not sent by a node": 1}
    await lab.until_status("b", lambda status: status["drops"] == expected)
    await lab.until_status("c", lambda status: status["drops"] == {"the machine is lost": 1})
    assert other.receive() is None


async def test_stand_ins_reject_other_users(lab, monkeypatch):
    link, opened = await lab.link("b"), []
    link.on_stream = opened.append
    for decision in ("authorize", "authorize_source"):
        monkeypatch.setattr(lab.env.guard, decision, lambda *_, **__: PeerAdmission(False, 4242))
    lab.udp(HOST["a"]).send((HOST["b"], VXLAN), b"x", 0)
    await lab.until_status("b", lambda status: status["drops"] == {"sent by another user": 1})
    reader, writer = await asyncio.open_connection(HOST["b"], KUBELET)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    assert b"rejected user 4242" in await reader.read()
    writer.close()
    assert not opened
    assert lab.plan.socket("node-b").stat().st_mode & 0o777 == 0o600


async def test_a_connection_keeps_the_address_of_its_node(lab):
    def tell_source(reader, writer):
        writer.write(writer.get_extra_info("peername")[0].encode())
        writer.close()

    link = await lab.link("b")
    async with await asyncio.start_server(tell_source, HOST["a"], KUBELET):
        reader, writer = await lab.open_stream(link, "tcp", HOST["a"], KUBELET, source=HOST["b"])
        assert await reader.read() == HOST["b"].encode()
        writer.close()


async def test_only_nodes_and_servers_are_connected_to(lab):
    link = await lab.link("b")
    with socket.create_server((HOST["a"], 0)) as other:
        port = other.getsockname()[1]
        for service in (("tcp", HOST["a"], port), ("unix", "gateway.sock"), ("unix", "../run/api")):
            with pytest.raises(ConnectionRefusedError, match="has no node or server"):
                await lab.open_stream(link, *service)
        # Until the node lists it as a host port.
        ports = PortList(lab.plan.sockets / "ports", HOST["a"] + PORTS, lab.env.log)
        notes = []
        link.on_note = notes.append
        ports.write([("tcp", port)])
        await until(lambda: any("ports" in note for note in notes))
        (await lab.open_stream(link, "tcp", HOST["a"], port))[1].transport.abort()


async def test_a_stand_in_for_a_lost_machine_fails_immediately(lab):
    reader, writer = await asyncio.open_unix_connection(lab.plan.sockets / "machines" / "b.ctl")
    assert await asyncio.wait_for(reader.read(), 30) == b""
    writer.close()


async def test_a_removed_machine_loses_its_link_and_its_stand_ins(lab):
    link = await lab.link("b")
    first, _, last = lab.roster.members
    lab.rosters.put_nowait(Roster(2, (first, last)))
    async with InterconnectClient(lab.plan.socket("gateway")) as client:
        await client.sync(2)
    assert not lab.plan.socket("node-b").exists()
    assert "no longer valid" in await link.wait_closed()
    lab.udp(HOST["b"], VXLAN)
    with pytest.raises(Rejected):
        await lab.link("b")


async def test_a_blocked_stand_in_is_reported_and_opened_later(lab):
    host = f"{OWN_PREFIX}.1.9"
    *others, last = lab.roster.members
    grown = replace(last, nodes=(*last.nodes, RosterNode("node-9", "", host)))
    with socket.create_server((host, KUBELET)):
        lab.rosters.put_nowait(Roster(2, (*others, grown)))
        await lab.until_status("c", lambda status: "real kubelet" in status.get("problem", ""))
    await lab.until_status("c", lambda status: "problem" not in status)


async def test_a_malformed_header_closes_only_its_link(lab):
    link, other = await lab.link("b"), await lab.link("c")
    link.send_datagram(b"\x09", b"x")
    assert "malformed header" in await link.wait_closed()
    assert not other.is_closed


def test_the_network_decides_on_ports_and_sockets(tmp_path):
    spec = load_spec("network: {type: calico, vxlanMode: Always, bgpPort: 1179, bfd: {}}")
    layout = layout_of(make_plan(spec, tmp_path, OWN_RANGE))
    assert layout.underlay_ports == (4789, 8473, 3784, 4784)
    assert layout.tcp_ports == (KUBELET, 1179)
    assert layout.socket_suffixes == (".sock", ".bird.ctl")
    with pytest.raises(UsageError, match=r"open files .* \(ulimit -Hn\)"):
        stand_ins.check_files(layout, 10**9)


def test_nodes_send_unsegmented_gso_packets_to_nodes_that_join_later(tmp_path):
    plan = make_plan(load_spec(None), tmp_path, OWN_RANGE)
    now, later = datetime.datetime.now(datetime.UTC), f"{OWN_PREFIX}.7.7"
    credentials = Credentials.make(
        plan.pki, cluster="lab", server=plan.server, api_names=["a"], kubelet_hosts=[], now=now
    )
    assert not node_configs(plan, credentials)[0].runs_same_release(later)
    spanning = replace(plan, member=Membership("a", None))
    assert node_configs(spanning, credentials)[0].runs_same_release(later)
