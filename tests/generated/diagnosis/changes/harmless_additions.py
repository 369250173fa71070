"""What users add to their nodes without harm, although the cluster file does not declare it.

Each is the change of a healthy run, and also the background of unrelated faults.
"""

from __future__ import annotations

import dataclasses
import ipaddress
from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes import site
from tests.generated.diagnosis.changes.change import Change
from tests.generated.diagnosis.changes.site import Step
from tests.generated.diagnosis.clients import Flow
from tests.generated.diagnosis.shapes import EDGE_NODE, HOST_PORT, NODES, OUTSIDER
from tests.generated.diagnosis.survey import IPTABLES

if TYPE_CHECKING:
    from collections.abc import Sequence
    from random import Random

    from tests.generated.diagnosis.survey import Survey

_SYSCTLS: Final = {
    "net.ipv4.conf.all.rp_filter": (0, 2),
    "net.ipv4.conf.all.arp_announce": (1, 2),
    "net.ipv4.conf.all.accept_redirects": (0,),
    "net.ipv4.conf.all.log_martians": (1,),
    "net.ipv4.ip_default_ttl": (32, 128, 255),
    "net.ipv4.tcp_mtu_probing": (1,),
    "net.ipv4.tcp_syn_retries": (3, 4),
    "net.core.somaxconn": (1024, 32768),
    "net.netfilter.nf_conntrack_tcp_be_liberal": (1,),
    "net.netfilter.nf_conntrack_udp_timeout": (20, 60),
}
_VPN_NAMES: Final = ("wg0", "tun0", "tailscale0", "ztabc123")
# The devices that take their MTU from eth0 when they are created.
_DERIVED_DEVICES: Final = ("flannel.1", "flannel-v6.1", "cni0")
_RESTART_PODS: Final = "kubectl delete pod --all --all-namespaces --wait=false"


def _harmless(label: str, steps: Sequence[Step], *wants: Flow) -> Change:
    machines = tuple(sorted({each.machine for each in steps}))
    commands, keeps = site.commands_of(steps), site.checks_of(steps)
    return Change(label, commands, (), machines, wants=wants, is_benign=True, keeps=keeps)


def _then(change: Change, command: str) -> Change:
    return dataclasses.replace(change, commands=(*change.commands, command))


def _some_nodes(rng: Random) -> Sequence[str]:
    return rng.choice((NODES, NODES, rng.sample(NODES, 1)))


def _to_host_port(address: site.Interface) -> Flow:
    return Flow(OUTSIDER, "address", str(address.ip), address.version, 1, "edge", port=HOST_PORT)


def _require(condition: object) -> None:
    if not condition:
        raise IndexError("the cluster's state does not allow this change")


def same_mtu(rng: Random, survey: Survey) -> Change:
    """Give all machines a lower MTU, and restart the daemons and the pods."""
    # It is slow, so not every shape gets it.
    _require(survey.shape.control_traffic == "host")
    # A calico-node that restarts could take the address of another device.
    devices = {each["ifname"] for each in survey.place(EDGE_NODE).devices}
    _require(survey.shape.network != "calico" or devices.isdisjoint(_VPN_NAMES))
    # The pods of Weave and gossip keep their MTU, which must still fit.
    lowest = {"weave": 1450, "gossip": 1500}.get(survey.shape.network, 1400)
    size = rng.choice([each for each in (1400, 1442, 1450, 1460, 1492) if each >= lowest])
    test = f"ip link show eth0 | grep -q 'mtu {size} '"
    steps = [Step(each, f"ip link set eth0 mtu {size}", test) for each in (*NODES, OUTSIDER)]
    for node in NODES:
        names = [each["ifname"] for each in survey.place(node).devices]
        steps += [Step(node, f"ip link del {each}") for each in names if each in _DERIVED_DEVICES]
        steps.append(site.restart_daemons(survey, node))
    return _then(_then(_harmless("same MTU on all nodes", steps), "sleep 15"), _RESTART_PODS)


def same_sysctls(rng: Random, survey: Survey) -> Change:
    known = [each for each in _SYSCTLS if each in survey.place(NODES[0]).sysctls]
    values = {each: rng.choice(_SYSCTLS[each]) for each in rng.sample(known, rng.randint(2, 4))}
    steps = [
        Step(node, f"sysctl -w {name}={value}", f"sysctl -n {name} | grep -qx {value}")
        for node in NODES
        for name, value in values.items()
    ]
    return _harmless("same sysctls on all nodes", steps)


def same_firewall(rng: Random, survey: Survey) -> Change:
    _require(not site.has_firewall(survey))
    verdict = rng.choice(("DROP", "REJECT"))
    steps = [e for n in NODES for e in site.firewall_steps(survey, n, verdict, admits_api=True)]
    # A client cannot tell a rejection from a closed port.
    closed = [Flow(OUTSIDER, "closed", each, survey.shape.versions[0]) for each in NODES]
    change = _harmless("firewall that admits what is needed", steps)
    return dataclasses.replace(change, forbids=tuple(closed) if verdict == "DROP" else ())


def vpn(rng: Random, survey: Survey) -> Change:
    """Connect a node by a tunnel to an office, whose client then uses the host port."""
    version, name = survey.shape.versions[0], site.free_name(rng, survey, _VPN_NAMES)
    subnet, office = site.unused_subnet(rng, version), site.unused_subnet(rng, version)
    near, far, desk = site.host_in(subnet, 2), site.host_in(subnet, 1), site.host_in(office, 7)
    identifier, size = rng.randrange(100, 4000), rng.choice((1280, 1300, 1320))
    steps = []
    for machine, peer, address in ((EDGE_NODE, OUTSIDER, near), (OUTSIDER, EDGE_NODE, far)):
        local, remote = (site.own_address(survey, each, version).ip for each in (machine, peer))
        kind = f"vxlan id {identifier} dstport {site.VPN_PORT} local {local} remote {remote}"
        steps += site.add_device(machine, name, kind, address)
        steps.append(Step(machine, f"ip link set {name} mtu {size}"))
    table = rng.choice((0, rng.randrange(30, 70)))
    steps += [
        *site.add_route(EDGE_NODE, office, f"via {far.ip} dev {name}", table),
        site.add_address(OUTSIDER, name, desk),
        Step(OUTSIDER, f"ip -{version} route add {near.ip} dev {name} src {desk.ip}"),
    ]
    return _harmless(f"VPN{' with policy routing' if table else ''}", steps, _to_host_port(near))


def container_bridge(rng: Random, survey: Survey) -> Change:
    """Add the bridge of another container engine; it has the same address on every node."""
    name = site.free_name(rng, survey, ("docker0", "docker0", "virbr0", "br-5f1c0a9e"))
    subnet = ipaddress.ip_network(f"172.{rng.randrange(24, 32)}.0.0/16")
    masquerade = f"POSTROUTING -s {subnet} ! -o {name} -j MASQUERADE"
    steps = []
    for node in _some_nodes(rng):
        steps += site.add_device(node, name, "bridge", site.host_in(subnet, 1))
        steps.append(site.add_rule(node, 4, masquerade, "nat"))
        steps.append(site.add_rule(node, 4, f"FORWARD -i {name} -j ACCEPT"))
    return _harmless("bridge of a container engine", steps)


def second_address(rng: Random, survey: Survey) -> Change:
    """Give eth0 a second IPv4 address; a second IPv6 address could become the source."""
    if 4 not in survey.shape.versions or rng.random() < 0.4:
        subnet = site.unused_subnet(rng, 4)
        hosts = {node: site.host_in(subnet, 10 + NODES.index(node)) for node in _some_nodes(rng)}
        steps = [site.add_address(node, "eth0", each) for node, each in hosts.items()]
        return _harmless("second address in another subnet", steps)
    subnet = site.own_address(survey, EDGE_NODE, 4).network
    address = site.host_in(subnet, rng.randrange(130, 190))
    steps = [site.add_address(EDGE_NODE, "eth0", address)]
    return _harmless("second address", steps, _to_host_port(address))


def wider_range(rng: Random, survey: Survey) -> Change:
    """Route a range that contains the cluster's, whose own routes are more specific."""
    version = survey.shape.versions[0]
    inside = {
        "pod": survey.addresses["pod", "front", version],
        "Service": survey.addresses["cluster-ip", "shop", version],
    }
    if version == 4 and not survey.shape.has_racks:  # Other racks are behind the default route.
        inside["node"] = survey.node_address(NODES[0])
    what = rng.choice(sorted(inside))
    wider = site.around(inside[what], rng.choice((8, 9, 10) if version == 4 else (24, 28, 32)))
    _require(not any(e.destination == str(wider) for p in survey.places for e in p.routes))
    name, subnet = site.free_name(rng, survey, ("dummy3", "dummy4")), site.unused_subnet(rng, 4)
    steps = []
    for node in _some_nodes(rng):
        steps += site.add_device(node, name, "dummy", site.host_in(subnet, 2 + NODES.index(node)))
        # This route sets the MSS for Services, so it must fit the smallest MTU of ``same_mtu``.
        steps.append(Step(node, f"ip link set {name} mtu 1400"))
        steps += site.add_route(node, wider, f"dev {name}")
    return _harmless(f"wider route around the {what} range", steps)


def unused_part(rng: Random, survey: Survey) -> Change:
    """Give a bridge a part of the node range in which no machine is."""
    _require(4 in survey.shape.versions and not survey.shape.has_racks)
    subnet = site.around(f"172.17.7.{rng.randrange(128)}", rng.choice((25, 26, 28)))
    name = site.free_name(rng, survey, ("virbr1", "lxcbr0"))
    address = site.host_in(subnet, 1)
    steps = [e for node in _some_nodes(rng) for e in site.add_device(node, name, "bridge", address)]
    return _harmless("subnet in an unused part of the node range", steps)


def temporary_address(rng: Random, survey: Survey) -> Change:
    """Let a node have another address for a while, beside its own."""
    node, version = rng.choice(NODES), survey.shape.versions[0]
    other = site.host_in(site.own_address(survey, node, version).network, rng.randrange(60, 90))
    removal = Step(node, f"sleep {rng.randrange(1, 20)}; ip addr del {other} dev eth0")
    addition = site.add_address(node, "eth0", other)._replace(test="")
    return _harmless("temporary address", [addition, removal])


def restored_rules(rng: Random, survey: Survey) -> Change:
    """Flush a table, and restore all rules."""
    tool, table = IPTABLES[survey.shape.versions[0]], rng.choice(("nat", "filter"))
    line = f"{tool}-save > /tmp/rules; {tool} -t {table} -F; {tool}-restore < /tmp/rules"
    return _harmless("rules flushed and restored", [Step(e, line) for e in _some_nodes(rng)])


# Backgrounds are built in this order, because the first restarts the daemons.
BACKGROUNDS: Final = {
    "same-mtu": same_mtu,
    "same-sysctls": same_sysctls,
    "same-firewall": same_firewall,
    "vpn": vpn,
    "container-bridge": container_bridge,
    "second-address": second_address,
    "wider-range": wider_range,
}


def harmless_addition(rng: Random, survey: Survey) -> Change:
    others = (same_mtu, unused_part, temporary_address, restored_rules)
    return rng.choice((*BACKGROUNDS.values(), *others))(rng, survey)
