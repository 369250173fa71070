"""Firewalls, routes and sysctls that an administrator sets on nodes."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Final

from tests.generated.diagnosis.changes.change import ABSENT, REMOVED, word
from tests.generated.diagnosis.changes.kernels import RESYNC_S, at
from tests.generated.diagnosis.changes.rules import BETWEEN_NODES
from tests.generated.diagnosis.clients import Flow
from tests.generated.diagnosis.customizations.customization import Customization
from tests.generated.diagnosis.kept import Check
from tests.generated.diagnosis.shapes import NODES, OUTSIDER, server
from tests.generated.diagnosis.survey import IPTABLES

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.survey import Survey

_EXPORTER_PORT: Final = 9100
_STORAGE_PORT: Final = 9200
_SPEAKER_PORT: Final = 61946
_TABLE: Final = 88
# No daemon sets these, as kube-proxy sets nf_conntrack_max when it starts.
_TUNED: Final = {
    "net.ipv4.tcp_keepalive_time": 300,
    "net.ipv4.tcp_fin_timeout": 20,
    "net.core.somaxconn": 8192,
    "net.ipv4.conf.all.send_redirects": 0,
}


def _on(node: str, lines: list[str]) -> list[str]:
    return [f"podwire exec {node} -- {line}" for line in lines]


def host_firewall(rng: Random, survey: Survey) -> Customization:
    """Let a node accept only the cluster's traffic, and that of an exporter."""
    node, version = rng.choice(NODES[1:]), survey.shape.versions[0]
    tool = IPTABLES[version]
    between_nodes = [f"-p {each}" for each in BETWEEN_NODES[survey.shape.network]]
    exporter = f"-p tcp --dport {_EXPORTER_PORT}"
    allowed = [
        "-i lo",
        "-m conntrack --ctstate ESTABLISHED,RELATED",
        f"-p tcp -m multiport --dports 22,10250,10256,{_STORAGE_PORT}",
        f"-p {'icmp' if version == 4 else 'ipv6-icmp'}",
        *(f"-p {each} --dport {_SPEAKER_PORT}" for each in ("tcp", "udp")),
        *between_nodes,
        exporter,
    ]
    rules = [f"INPUT {each} -j ACCEPT" for each in allowed]
    lines = [f"{tool} -A {each}" for each in rules]
    checks = [Check(node, f"{tool} -C {each}") for each in rules]
    if rng.random() < 0.5:
        lines.append(f"{tool} -P INPUT DROP")
        checks.append(Check(node, f"{tool} -S INPUT | grep -q 'P INPUT DROP'"))
    else:
        lines.append(f"{tool} -A INPUT -j DROP")
        checks.append(Check(node, f"{tool} -C INPUT -j DROP"))

    def faults(survey: Survey) -> list[Change]:
        def change(label: str, *arguments: str) -> Change:
            lines = [f"{tool} {each}" for each in arguments]
            naming = (word("INPUT"), rf"drop|{REMOVED}")
            return at(survey.place(node), label, lines, *naming, delay_s=RESYNC_S)

        needed = [exporter, between_nodes[0], allowed[3 if version == 6 else 1]]
        typo = "-I INPUT -p tcp --dport 9010 -j ACCEPT"
        return [
            *(change("allow rule deleted", f"-D INPUT {each} -j ACCEPT") for each in needed),
            change("allow rule mistyped", typo, f"-D INPUT {exporter} -j ACCEPT"),
            change("deny rule above the allow rules", "-I INPUT -p tcp --dport 9000:9150 -j DROP"),
        ]

    address = survey.node_address(node)
    return Customization(
        faults,
        server("exporter", node, port=_EXPORTER_PORT, hostNetwork=True),
        commands=_on(node, lines),
        checks=checks,
        wanted=[Flow("node-0", "address", address, version, 1, "exporter", port=_EXPORTER_PORT)],
        forbidden=[Flow(OUTSIDER, "closed", node, version)],
    )


def static_route(rng: Random, survey: Survey) -> Customization:
    """Route a storage network from one node to another, in the main table or through a rule."""
    near, far, version = "node-0", "node-2", survey.shape.versions[0]
    address, length = ("10.99.0.1", 24) if version == 4 else ("fd00:99::1", 64)
    network, ip = address.removesuffix("1") + ("0" if version == 4 else ""), f"ip -{version}"
    prefix, gateway = f"{network}/{length}", survey.node_address(far)
    has_rule = rng.random() < 0.5
    table = f" table {_TABLE}" if has_rule else ""
    rule = f"to {prefix} lookup {_TABLE} priority 500"
    # On lo, it would become the source for devices without an address, such as mgmt0 in a rack.
    # With most other names, a calico-node that restarts would take the address.
    own = f"{address}/{32 if version == 4 else 128} dev dummy0"
    device = ["ip link add dummy0 type dummy", "ip link set dummy0 up", f"ip addr add {own}"]
    lines = [f"{ip} route add {prefix} via {gateway}{table}"]
    checks = [
        Check(near, f"{ip} route show{table} | grep -q '{prefix} via {gateway}'"),
        Check(far, f"ip addr show dev dummy0 | grep -q {address}"),
    ]
    if has_rule:
        lines.append(f"{ip} rule add {rule}")
        checks.append(Check(near, f"{ip} rule | grep -q 'lookup {_TABLE}'"))

    def faults(survey: Survey) -> list[Change]:
        place, wrong = survey.place(near), gateway[:-1] + "9"
        route = (r"\broute", word(network))
        deletion = [f"{ip} route del {prefix}{table}"]
        replacement = [f"{ip} route replace {prefix} via {wrong}{table}"]
        shadow = [f"{ip} route add unreachable {address}{table}"]
        address_deletion = [f"ip addr del {own}"]
        changes = [
            at(place, "static route deleted", deletion, *route, ABSENT),
            at(place, "static route mistyped", replacement, r"\broute", word(wrong)),
            at(place, "static route shadowed", shadow, r"\broute", word(address), "unreachable"),
            at(survey.place(far), "own address deleted", address_deletion, word(address), REMOVED),
        ]
        if has_rule:
            earlier = [f"{ip} rule add to {prefix} prohibit priority 400"]
            changes += [
                at(place, "ip rule deleted", [f"{ip} rule del {rule}"], r"\brule\b", word(_TABLE)),
                at(place, "ip rule shadowed", earlier, r"\brule\b", "prohibit"),
            ]
        return changes

    return Customization(
        faults,
        server("storage", far, port=_STORAGE_PORT, hostNetwork=True),
        commands=[*_on(far, device), *_on(near, lines)],
        checks=checks,
        wanted=[
            Flow(source, "address", address, version, 1, "storage", port=_STORAGE_PORT)
            for source in (near, "front")
        ],
    )


def _sysctl_check(node: str, name: str, value: int) -> Check:
    return Check(node, f"sysctl -n {name} | grep -qx {value}")


def tuning(rng: Random, survey: Survey) -> Customization:
    """Set harmless sysctls on every node."""
    assignments = " ".join(f"{name}={value}" for name, value in _TUNED.items())
    is_ipv4 = survey.shape.versions[0] == 4
    forwarding = "net.ipv4.ip_forward" if is_ipv4 else "net.ipv6.conf.all.forwarding"

    def faults(survey: Survey) -> list[Change]:
        changes = []
        for name, value, naming in (
            (forwarding, 0, word("ip_forward", "forwarding")),
            ("net.netfilter.nf_conntrack_max", 5, word("nf_conntrack_max")),
        ):
            place, good = survey.place(rng.choice(NODES)), "net.ipv4.tcp_keepalive_intvl"
            lines = [f"sysctl -w {name}={value} {good}=30"]
            change = at(place, "sysctl with a harmless one", lines, naming)
            changes.append(
                dataclasses.replace(change, keeps=(_sysctl_check(place.name, good, 30),))
            )
        return changes

    return Customization(
        faults,
        commands=[f"podwire exec {node} -- sysctl -w {assignments}" for node in NODES],
        checks=[_sysctl_check(node, *each) for node in NODES for each in _TUNED.items()],
    )
