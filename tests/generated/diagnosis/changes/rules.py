"""Changes of packet filters: a user's rule, a daemon's rule deleted, a default-deny firewall."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.registry import STANDARD_VERDICTS, TARGETS
from tests.generated.diagnosis.changes.change import ABSENT, Change, word
from tests.generated.diagnosis.changes.kernels import (
    RESYNC_S,
    at,
    draw_address,
    draw_place,
    draw_prefix,
)
from tests.generated.diagnosis.clients import Flow
from tests.generated.diagnosis.shapes import API_PORT, NODE_PORT, OUTSIDER, SERVER_PORT
from tests.generated.diagnosis.survey import IPTABLES

if TYPE_CHECKING:
    from random import Random

    from tests.generated.diagnosis.survey import Survey, SurveyedNamespace

_ETCD_PORT: Final = 2379
# BGP's hold time and a graceful restart have passed by then.
_EXPIRED_S: Final = 400
_CHAINS: Final = {
    "raw": ("PREROUTING", "OUTPUT"),
    "mangle": ("PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"),
    "nat": ("PREROUTING", "OUTPUT", "POSTROUTING"),
    "filter": ("INPUT", "FORWARD", "FORWARD", "OUTPUT"),
}
# The tables of the targets that are not valid in all of them.
_TABLES: Final = {
    **dict.fromkeys(("DNAT", "SNAT", "MASQUERADE", "REDIRECT"), ("nat",)),
    **dict.fromkeys(("CT", "NOTRACK", "TRACE"), ("raw",)),
    **dict.fromkeys(("CHECKSUM", "TCPMSS"), ("mangle",)),
    **dict.fromkeys(("ACCEPT", "RETURN"), ("nat", "nat", "filter", "mangle", "raw")),
    "DROP": ("filter", "filter", "mangle", "raw"),
    "REJECT": ("filter",),
}
# How a sentence can describe a target without its name.
_VERBS: Final = {
    "DROP": "drop",
    "REJECT": "reject",
    "DNAT": "redirect|destination",
    "SNAT": "source",
    "MASQUERADE": "masquerad|source",
    "CT": "notrack|untracked",
    "NOTRACK": "untracked",
}
# The protocols and ports between nodes, by network.
BETWEEN_NODES: Final = {
    "flannel": ("udp --dport 8472",),
    "calico": ("tcp --dport 179", "udp --dport 4789", "4"),
    "gossip": ("udp --dport 7946", "tcp --dport 7946", "udp --dport 8472", "udp --dport 4789", "4"),
    "weave": ("tcp --dport 6783", "udp --dport 6783:6784"),
}


def _match(rng: Random, survey: Survey, place: SurveyedNamespace, version: int, chain: str) -> str:
    port = rng.choice((80, SERVER_PORT, SERVER_PORT, NODE_PORT))
    prefix = draw_prefix(rng, draw_address(rng, survey, version))
    sides = {"PREROUTING": "i", "INPUT": "i", "OUTPUT": "o", "POSTROUTING": "o"}.get(chain, "io")
    protocols = (
        f"-p tcp --dport {port}",
        f"-p tcp --dport {port}",
        f"-p tcp --sport {port}",
        f"-p tcp -m multiport --dports 80,{SERVER_PORT}",
        f"-p udp --{rng.choice('ds')}port 53",
        f"-p {rng.choice(BETWEEN_NODES[survey.shape.network])}",
        f"-p {rng.choice(('tcp', 'udp', 'icmp' if version == 4 else 'ipv6-icmp'))}",
        f"-p tcp {rng.choice(('--syn', '! --syn', '--tcp-flags PSH PSH'))}",
    )
    others = (
        f"-s {prefix}",
        f"-d {prefix}",
        f"-d {prefix}",
        f"! -s {prefix}",
        f"-{rng.choice(sides)} {rng.choice(place.devices)['ifname']}",
        f"-m conntrack --ctstate {rng.choice(('NEW', 'ESTABLISHED', 'DNAT', 'INVALID'))}",
        f"-m addrtype {rng.choice(('', '! '))}--dst-type LOCAL",
        "-m mark --mark 0x4000/0x4000",
    )
    protocol, other = rng.choice(protocols), rng.choice(others)
    return rng.choice((protocol, protocol, other, f"{other} {protocol}"))


def _options(rng: Random, survey: Survey, target: str, version: int) -> str:
    address = draw_address(rng, survey, version)
    unused = "192.0.2.7" if version == 4 else "2001:db8:7::7"
    return {
        "DNAT": f" --to-destination {unused}",
        "SNAT": f" --to-source {rng.choice((address, unused))}",
        "MARK": f" --set-mark {rng.choice(('0x4000', '0x8000', '0x10000', '0x7'))}",
        "CONNMARK": " --set-mark 0x7",
        "CT": " --notrack",
        "TCPMSS": " --set-mss 500",
        "CHECKSUM": " --checksum-fill",
    }.get(target, "")


def added_rule(rng: Random, survey: Survey) -> Change:
    """Add a rule with any target to a built-in chain or a daemon's, or set a chain's policy."""
    place, version = draw_place(rng, survey), rng.choice(survey.shape.versions)
    target = rng.choice((*TARGETS, *STANDARD_VERDICTS, "DROP", "DROP", "REJECT"))
    table = rng.choice(_TABLES.get(target, ("mangle", "filter")))
    chain = rng.choice(_CHAINS[table])
    if target in ("SNAT", "MASQUERADE"):
        chain = "POSTROUTING"
    tool = f"{IPTABLES[version]} -t {table}"
    verb = f"{word(target)}|{_VERBS.get(target, target)}"
    if target == "DROP" and rng.random() < 0.1:
        line = f"{tool} -P {chain} DROP"
        return at(place, "chain policy", [line], word(chain), f"policy|-P {chain}", verb)
    match = _match(rng, survey, place, version, chain)
    daemons = sorted({e.chain for e in place.rules if (e.version, e.table) == (version, table)})
    if daemons and rng.random() < 0.15:
        chain = rng.choice(daemons)
    options = _options(rng, survey, target, version)
    line = f"{tool} -{rng.choice('IIIA')} {chain} {match} -j {target}{options}"
    return at(place, f"rule {table} {target}", [line], word(chain), verb, delay_s=1)


def dropped_data(rng: Random, survey: Survey) -> Change:
    """Let the connections of one daemon open, and drop what they carry."""
    place, shape = rng.choice(survey.of_kind("node")), survey.shape
    ports = [each.split()[-1] for each in BETWEEN_NODES[shape.network] if each.startswith("tcp")]
    ports += [str(API_PORT), str(_ETCD_PORT)] if shape.control_traffic == "emulated" else []
    chain = rng.choice(("INPUT", "OUTPUT"))
    data = rng.choice(("--tcp-flags PSH PSH", "! --tcp-flags SYN SYN"))
    match = f"-p tcp {data} -m multiport --ports {rng.choice(ports)}"
    line = f"{IPTABLES[shape.versions[0]]} -I {chain} {match} -j DROP"
    return at(place, "session's data dropped", [line], word(chain), "drop", delay_s=_EXPIRED_S)


def deleted_rule(rng: Random, survey: Survey) -> Change:
    """Delete a daemon's rule, or flush its chain or table."""
    place = rng.choice(survey.of_kind("node"))
    version = rng.choice(survey.shape.versions)
    if survey.shape.proxy_mode == "nftables" and rng.random() < 0.3:
        family = "ip" if version == 4 else "ip6"
        lines = [f"nft {rng.choice(('flush', 'delete'))} table {family} kube-proxy"]
        names = ("kube-proxy", "table|rule", ABSENT)
        return at(place, "nftables flushed", lines, *names, delay_s=RESYNC_S)
    rule = rng.choice([each for each in place.rules if each.version == version])
    label, arguments = rng.choice(
        (
            ("rule deleted", f"-D {rule.chain} {rule.text}"),
            ("rule deleted", f"-D {rule.chain} {rule.text}"),
            ("chain flushed", f"-F {rule.chain}"),
            ("table flushed", "-F"),
        )
    )
    lines = [f"{IPTABLES[version]} -t {rule.table} {arguments}"]
    where = word(rule.chain, rule.table, *re.findall(r"-[jg] (\S+)", rule.text))
    return at(place, label, lines, where, r"rule|chain|table", ABSENT, delay_s=RESYNC_S)


def firewall(rng: Random, survey: Survey) -> Change:
    """Give a node a default-deny firewall whose list of allowed traffic lacks one entry."""
    place, version = rng.choice(survey.of_kind("node")), rng.choice(survey.shape.versions)
    needed = [*BETWEEN_NODES[survey.shape.network], "icmp" if version == 4 else "ipv6-icmp"]
    needed.remove(rng.choice(needed))
    allowed = [
        "-i lo",
        "-m conntrack --ctstate ESTABLISHED,RELATED",
        "-p tcp -m multiport --dports 22,10250,10256",
        *(f"-p {each}" for each in needed),
    ]
    tool = IPTABLES[version]
    lines = [f"{tool} -A INPUT {each} -j ACCEPT" for each in allowed]
    lines.append(rng.choice((f"{tool} -P INPUT DROP", f"{tool} -A INPUT -j DROP")))
    change = at(place, "default-deny firewall", lines, word("INPUT"), "drop", delay_s=RESYNC_S)
    forbids = (Flow(OUTSIDER, "closed", place.name, version),)
    return Change(**{**vars(change), "forbids": forbids})
