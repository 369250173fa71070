"""Runs the cores of confd, felix and BIRD for a few machines on a copy of Calico's resources."""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.bird.core import reasons
from podwire.agents.bird.core.config import BGP_PORT, Dest
from podwire.agents.bird.core.interfaces import Interface, InterfaceAddress
from podwire.agents.bird.core.machine.kernel import KernelNextHop, KernelRoute
from podwire.agents.bird.core.net import Net
from podwire.agents.bird.core.replica import MemoryKernel, converge
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.netlink import kernel_route
from podwire.agents.calico.confd.core.plan import make_plan
from podwire.agents.calico.confd.core.services import Service
from podwire.agents.calico.confd.core.speaker import SpeakerConfigs
from podwire.agents.calico.confd.core.state import StateReader
from podwire.agents.calico.felix.core.model import Block, Host
from podwire.agents.calico.felix.core.network import network_of, workload_route
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.ipam.core.pools import pool_of, read_pools
from podwire.agents.calico.node.bird import TIMERS, link_address
from podwire.agents.calico.node.environment import Environment
from podwire.agents.calico.node.tunnel import KINDS, address_of, needed_pools, with_address
from podwire.agents.calico.resources.kinds import resource_key
from podwire.agents.calico.store.datastore import KVPair
from podwire.agents.router.core.config import RouterConfigs
from podwire.emulator.net.addr import Addr, Prefix, format_ip, ip_version, pack_ip, unpack_ip
from podwire.emulator.net.topology import MANAGEMENT
from podwire.emulator.net.wire.ipv6 import MIN_MTU

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.bird.core.config import SpeakerConfig
    from podwire.agents.bird.core.events import Dial
    from podwire.agents.calico.confd.core.state import State as ConfdState
    from podwire.agents.calico.felix.core.model import State as FelixState
    from podwire.agents.calico.felix.core.network import Network, Tunnel
    from podwire.agents.calico.ipam.core.pools import Pool
    from podwire.agents.calico.resources.edits import Resources
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.topology import Machine, Topology

# Each runs a speaker; the ToRs of other racks are left out.
MAX_ROUTERS: Final = 32
# The addresses of a block of the default size have the same routes.
_SAMPLED_BITS: Final = 6


class Scene(NamedTuple):
    """What a replica needs besides the resources.

    ``nodes`` are the replicated ones by their names in Calico, and ``pods`` has the Calico node of
    each address of a pod or tunnel.  ``balanced`` is an address that may be a LoadBalancer's.
    """

    topology: Topology
    version: int
    nodes: Mapping[str, Machine]
    pods: Mapping[int, str]
    balanced: str = ""
    # Whether both ends of a session must agree on passwords and TTL security.
    is_strict: bool = False
    # The addresses in ``pods`` that are those of tunnels; they change with the pools.
    tunnels: frozenset[int] = frozenset()
    # The variables of calico-node, which are taken to be the same on all nodes.
    environment: Environment = Environment(())


class Loss(NamedTuple):
    """Why packets do not arrive."""

    # The kind of the finding, such as "route-missing".
    kind: str
    # A clause that continues "<setting>, so …", such as "routes are missing".
    consequence: str
    # A sentence on where it shows, such as "node-0 has no route to 10.2.0.5."; may be "".
    effect: str
    # Why BIRD cannot use a route that it has received, if that is what loses the packets.
    rejection: str = ""


class _Felix(NamedTuple):
    state: FelixState
    network: Network


class Replica:
    """The routes, tunnels and sessions to which resources lead."""

    def __init__(self, scene: Scene, resources: Resources) -> None:
        self._scene, self._topology = scene, scene.topology
        self._felix: dict[str, _Felix] = {}
        self._kernels: dict[str, MemoryKernel] = {}
        self._speakers: dict[str, Speaker] = {}
        # The machines that the packets of the last ``detour`` have reached.
        self._passed: set[str] = set()
        items = {resource_key(*x): KVPair(resource_key(*x), each) for x, each in resources.items()}
        pools = read_pools(each for each in items.values() if each.value["kind"] == "IPPool")
        self._assign_tunnel_addresses(items, pools)
        blocks, reader = self._blocks(pools), StateReader(scene.version)
        reader.note(items, items)
        owned = {name: tuple(b.cidr for b in blocks if b.node == name) for name in scene.nodes}
        state, configs = reader.read(owned), {}
        for name, machine in scene.nodes.items():
            self._run_felix(name, machine, items, blocks)
            if scene.environment.runs_bird and (config := self._run_confd(name, machine, state)):
                configs[machine.name] = config
        for name, config in (self._router_configs(configs) | configs).items():
            kernel = self._kernel(name)
            self._speakers[name] = Speaker(config, random.Random(0), now=0.0, kernel=kernel)
        converge(self._speakers, self._listener)

    def _assign_tunnel_addresses(self, items: dict[str, KVPair], pools: tuple[Pool, ...]) -> None:
        keys = (resource_key("Node", name) for name in self._scene.nodes)
        for number, key in enumerate(filter(items.__contains__, keys), 1):
            for kind in KINDS:
                node, address = items[key].value, ""
                if cidrs := needed_pools(kind, pools, node):
                    spare = format_ip(cidrs[0].network + cidrs[0].size - number)
                    address = address_of(kind, node) or spare
                if address != address_of(kind, node):
                    items[key] = KVPair(key, with_address(kind, node, address))

    def _blocks(self, pools: tuple[Pool, ...]) -> tuple[Block, ...]:
        """Infer the blocks from the addresses: each belongs to the node that uses the most."""
        used: dict[Prefix, dict[int, str]] = {}
        for ip, node in self._scene.pods.items():
            if node in self._scene.nodes and (pool := pool_of(pools, Addr(ip))):
                used.setdefault(Prefix.of(ip, pool.block_size), {})[ip] = node
        owners = {cidr: Counter(each.values()).most_common(1)[0][0] for cidr, each in used.items()}
        return tuple(
            Block(cidr, owner, tuple(each for each in used[cidr].items() if each[1] != owner))
            for cidr, owner in sorted(owners.items())
        )

    def _run_felix(
        self, name: str, machine: Machine, items: Mapping[str, KVPair], blocks: tuple[Block, ...]
    ) -> None:
        host = Host(machine.nic.name, overrides=dict(self._scene.environment.felix))
        state = read_state(items, name, host, self._scene.version)
        network = network_of(replace(state, blocks=blocks))
        self._felix[machine.name] = _Felix(state, network)
        alone = [ip for block in blocks for ip, holder in block.borrowed if holder == name]
        alone += [b.cidr.network for b in blocks if b.node == name and b.cidr.size == 1]
        routes = [*network.routes, *(workload_route(ip, "cali") for ip in alone)]
        self._kernel(machine.name, routes, [each.name for each in network.tunnels])

    def _run_confd(self, name: str, machine: Machine, state: ConfdState) -> SpeakerConfig | None:
        address = (self._scene.balanced,)
        service = Service("LoadBalancer", False, address, (), address, frozenset())
        if (plan := make_plan(state, name, [service])) is None:
            return None
        passwords = {each.password: str(each.password) for each in plan.peers if each.password}
        config = SpeakerConfigs(TIMERS).make(plan, passwords)
        sessions = (
            replace(each, source_address=link_address(machine, each.neighbor))
            if not each.source_address
            else each
            for each in config.bgp
        )
        return replace(config, bgp=tuple(sessions))

    def _router_configs(self, nodes: Mapping[str, SpeakerConfig]) -> dict[str, SpeakerConfig]:
        """Return the configurations of the routers, if a node peers with one."""
        sessions = [each for config in nodes.values() for each in config.bgp]
        racks = {"", *(each.rack for each in self._scene.nodes.values())}
        routers = [r for r in self._topology.of_kind("router") if r.speaks_bgp and r.rack in racks]
        if not any(each.neighbor in router.addresses for router in routers for each in sessions):
            return {}
        found = {}
        for router in routers[:MAX_ROUTERS]:
            configs = RouterConfigs(self._topology, router.name, None, self._scene.version)
            accepted = {
                each.source_address: configs.accepted(each.source_address, each.local_as, "")
                for each in sessions
                if each.neighbor in router.addresses
            }
            found[router.name] = configs.speaker(filter(None, accepted.values()))
        return found

    def _kernel(
        self, name: str, routes: Sequence[Route] = (), tunnels: Sequence[str] = ()
    ) -> MemoryKernel:
        """Return a machine's kernel; the first call creates it."""
        if name in self._kernels:
            return self._kernels[name]
        machine, version = self._topology.by_name[name], self._scene.version
        fixed = [*filter(None, map(kernel_route, routes))]
        devices = {each: list[InterfaceAddress]() for each in tunnels}
        if machine.loopback and version == 4:
            devices["lo"] = [InterfaceAddress(pack_ip(machine.loopback), 32)]
        gateways, hops = (*machine.gateways, machine.gateway6), []
        for nic in machine.interfaces:
            for own in (each for each in nic.addresses if ip_version(each.ip) == version):
                devices.setdefault(nic.name, []).append(
                    InterfaceAddress(pack_ip(own.ip), own.length)
                )
                on_link = (KernelNextHop(b"", nic.name),)
                fixed.append(KernelRoute(Net.of(own.subnet), Dest.UNICAST, on_link, 0, "kernel"))
                hops += [KernelNextHop(pack_ip(x), nic.name) for x in gateways if x in own.subnet]
        if hops:
            default = Net.parse("0.0.0.0/0" if version == 4 else "::/0")
            fixed.append(KernelRoute(default, Dest.UNICAST, tuple(hops), 0, "boot"))
        interfaces = [
            Interface(index, device, up=True, running=True, mtu=0, addresses=tuple(addresses))
            for index, (device, addresses) in enumerate(devices.items())
        ]
        return self._kernels.setdefault(name, MemoryKernel(interfaces, fixed))

    def _listener(self, name: str, dial: Dial) -> str:
        """Return the machine whose speaker a dial from ``name`` connects to, or ""."""
        far = self._name_of(dial.neighbor)
        if far not in self._speakers or next(self._losses((name,), dial.neighbor), None):
            return ""
        speaker = self._speakers[far]
        theirs = [each.config for each in speaker.peers_at(dial.source_address)][:1]
        options = [(each.password, each.ttl_security) for each in theirs]
        is_checked = self._scene.is_strict or far not in self._felix
        if is_checked and options != [(dial.password, bool(dial.min_ttl))]:
            return ""
        return far if (dial.port or BGP_PORT) == speaker.config.listen_port else ""

    def _name_of(self, ip: int) -> str:
        machine = self._topology.by_address.get(ip)
        return machine.name if machine else format_ip(ip)

    @property
    def sessions(self) -> set[tuple[str, str]]:
        """The machines at both ends of each established session, in both orders."""
        return {
            (name, self._name_of(peer.config.neighbor))
            for name, speaker in self._speakers.items()
            for peer in speaker.peers.values()
            if peer.session is not None
        }

    @cached_property
    def paths(self) -> set[tuple[str, int]]:
        """Each node and BGP router, and the addresses that it reaches; one for each pod subnet."""
        samples = {}
        for ip, node in self._scene.pods.items():
            if node in self._scene.nodes and ip not in self._scene.tunnels:
                samples[node, ip >> _SAMPLED_BITS] = ip
        pairs = ((name, ip) for name in {*self._speakers, *self._felix} for ip in samples.values())
        return {(name, ip) for name, ip in pairs if self.loss(name, ip) is None}

    def wants_session(self, name: str, peer: str) -> bool:
        """Return whether a node has a session with a machine, or keeps it for lack of a Node."""
        if name not in self._speakers:
            return True
        return any(self._name_of(x.neighbor) == peer for x in self._speakers[name].config.bgp)

    def from_pod(self, pod: int, ip: int, udp_port: int) -> Loss | None:
        """Return why a new connection of a pod fails, or None."""
        name, far = self._scene.nodes[self._scene.pods[pod]].name, self._name_of(ip)
        state, effect = self._felix[name].state, f"{name} drops packets for {format_ip(ip)}."
        if udp_port == state.settings.vxlan_port:
            return Loss(
                "firewall-drop", f"felix drops what pods send to UDP port {udp_port}", effect
            )
        if far == name and state.settings.endpoint_to_host == "DROP":
            return Loss("firewall-drop", "felix drops what pods send to their own node", effect)
        loss = self.loss(name, ip)
        is_masqueraded = any(pod in each.cidr and each.nat_outgoing for each in state.pools)
        if loss or is_masqueraded or ip in self._scene.pods or not (loss := self.loss(far, pod)):
            return loss
        if far in self._felix:
            return loss
        consequence = f"pods are not masqueraded, and the replies of {far} have no route"
        return loss._replace(consequence=consequence)

    def loss(self, start: str, ip: int) -> Loss | None:
        """Return why some packets from a machine do not reach an address, or None."""
        return next(self._losses((start,), ip), None)

    def detour(self, start: str, ip: int, node: str) -> Loss | None:
        """Return a loss if packets for an address pass a node that is neither of their ends."""
        self._passed.clear()
        if self.loss(start, ip) or node not in self._passed:
            return None
        speaker = self._speakers.get(start)
        learned = reasons.preference(speaker, ip, self._name_of) if speaker else ""
        consequence = "routes lead through a third node, which drops the packets"
        return Loss("stray-route", consequence, learned and f"{start} {learned}.")

    def _losses(self, path: tuple[str, ...], ip: int) -> Iterator[Loss]:
        """Follow every next hop to an address from the last machine of ``path``; yield failures."""
        name, scene = path[-1], self._scene
        self._passed.add(name)
        if name in self._felix and not self._felix[name].state.settings.is_enabled:
            yield Loss("route-missing", "felix does not program IPv6", "")
        pod_node, machine = (
            scene.nodes.get(scene.pods.get(ip, "")),
            self._topology.by_address.get(ip),
        )
        owner = pod_node or machine
        if name == owner.name if owner else name in self._felix:
            return
        is_on_link = machine is not None and ip != machine.loopback
        if (
            machine
            and is_on_link
            and (name not in self._speakers or not self._is_replicated(machine))
        ):
            return  # Calico has no part in these routes.
        route = self._kernel(name).lookup(Net.of(Prefix.single(ip)))
        if route is None or route.dest is not Dest.UNICAST:
            yield self._no_route(path, ip)
        for hop in route.nexthops if route else ():
            gateway = unpack_ip(hop.gateway) if hop.gateway else ip
            if any(each.name == hop.dev for each in self._tunnels(name)):
                gateway = self._outer_address(name, gateway)
                yield from self._tunnel_losses(name, hop.dev, gateway)
            if (far := self._name_of(gateway)) not in self._topology.by_name:
                yield self._no_route(path, ip)
            elif far in path:
                yield self._loop(path[path.index(far) :], ip)
            else:
                yield from self._losses((*path, far), ip)

    def _is_replicated(self, machine: Machine) -> bool:
        segment = machine.nic.segment
        ports = self._topology.ports[segment]
        return segment != MANAGEMENT and any(each.machine.name in self._speakers for each in ports)

    def _tunnels(self, name: str) -> Sequence[Tunnel]:
        return self._felix[name].network.tunnels if name in self._felix else ()

    def _outer_address(self, name: str, gateway: int) -> int:
        peers = self._felix[name].network.peers
        return next((each.node for each in peers if each.address == gateway), gateway)

    def _tunnel_losses(self, name: str, device: str, outer: int) -> Iterator[Loss]:
        far = self._name_of(outer)
        ends = [
            [(each.vni, each.port) for each in self._tunnels(end) if each.name == device]
            for end in (name, far)
        ]
        mtu = min(x.mtu for end in (name, far) for x in self._tunnels(end) if x.name == device)
        effect = f"{far} does not accept the packets of {name}'s {device}."
        if far not in self._felix:
            yield Loss("tunnel-to-router", "the tunnel ends at the router, which drops it", effect)
        elif ip_version(outer) == 6 and mtu < MIN_MTU:
            yield Loss("mtu", f"the tunnel's MTU is below the {MIN_MTU} that IPv6 needs", effect)
        elif ends[0] != ends[1]:
            yield Loss("tunnel-mismatch", "the ends of the tunnel do not match", effect)
        elif not any(self._name_of(each.ip) == name for each in self._felix[far].state.nodes):
            yield Loss("firewall-drop", "felix drops the tunnel's packets", effect)
        yield from self._losses((name,), outer)

    def _no_route(self, path: tuple[str, ...], ip: int) -> Loss:
        # A node without a route sends the packet to its gateway.
        name = path[-1] if path[-1] in self._speakers else path[0]
        # With VXLAN, felix writes the routes.
        speakers = {
            machine: speaker
            for machine, speaker in self._speakers.items()
            if machine not in self._felix or not self._felix[machine].state.vxlan_enabled
        }
        for machine, speaker in speakers.items():
            for net, direction, peer in reasons.rejections(speaker, ip, self._name_of):
                consequence = f"BIRD rejects routes on {direction.split()[0]}"
                effect = f"{machine} rejects {net} on {direction} {peer}."
                return Loss("route-missing", consequence, effect)
        for machine, speaker in speakers.items():
            # Off the path, only a router or a reflector can keep a route from the machines on it.
            is_reflector = any(each.rr_client for each in speaker.config.bgp)
            if machine in path or is_reflector or machine not in self._felix:
                for net, peer, why in reasons.unusable_routes(speaker, ip, self._name_of):
                    consequence = f"BIRD rejects routes from {peer} ({why})"
                    effect = f"{machine} receives {net} from {peer}, and does not use it."
                    return Loss("route-missing", consequence, effect, why)
        effect = f"{name} has no route to {format_ip(ip)}."
        return Loss("route-missing", "routes are missing", effect)

    def _loop(self, cycle: tuple[str, ...], ip: int) -> Loss:
        speakers = [(name, self._speakers[name]) for name in cycle if name in self._speakers]
        learned = [(name, reasons.preference(each, ip, self._name_of)) for name, each in speakers]
        effect = "; ".join(f"{name} {text or 'uses its default route'}" for name, text in learned)
        return Loss("routing-loop", "BGP's routes form a loop", f"{effect}.")
