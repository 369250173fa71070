"""Explains what *foreign* iptables rules, which a user has added, did to a lost packet.

``dropping`` covers a rule that dropped the packet itself.  ``diverting`` covers one that changed
its address, mark or tracking, so that it was lost later.
"""

from __future__ import annotations

import math
import shlex
from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.journal.machine_changes import (
    made_in,
    shown_command,
    undo_everywhere,
)
from podwire.diagnosis.core.journal.rule_trials import packet_of
from podwire.diagnosis.core.model.families import only, version_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Removal, removing
from podwire.diagnosis.core.model.obstacle import MAX_REPAIRED, on_node, reported
from podwire.diagnosis.core.packets.journey import (
    destination_of,
    outermost_header,
    place_of,
)
from podwire.diagnosis.core.packets.step_texts import TUNNELS, rule_text
from podwire.diagnosis.core.routing.firewalls import repairs_for_next_pod
from podwire.diagnosis.core.services.addresses import node_at, services_at
from podwire.diagnosis.core.views.host_ports import dialed_host_port
from podwire.diagnosis.core.views.objects import label
from podwire.diagnosis.core.views.places import place_at, place_with
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.rule_text import (
    REPLIES,
    accepting,
    parse_rule,
    saved_arguments,
)
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.net.topology import node_sources

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_changes import Deletion, NodeChange
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Mismatch
    from podwire.emulator.net.steps import MatchedRule

# By target: what a rule does to a packet that passes it, the most consequential first.
_EFFECTS: Final = {
    **dict.fromkeys(("DNAT", "REDIRECT"), "redirects packets for {dialed} to {destination}"),
    **dict.fromkeys(("SNAT", "MASQUERADE"), "changes the source to {source}"),
    **dict.fromkeys(("NOTRACK", "CT"), "exempts packets for {dialed} from connection tracking"),
    **dict.fromkeys(("MARK", "CONNMARK"), "marks packets for {dialed}"),
    **dict.fromkeys(("ACCEPT", "RETURN"), "lets packets for {dialed} bypass the daemons' rules"),
}
# A rule can block several kinds of traffic on each machine that a remedy repairs.
_MAX_COMMANDS: Final = 4 * MAX_REPAIRED
_REMOVE: Final = "Remove the rule"


class _Match(NamedTuple):
    """A rule that matched a packet, and the packet's next step."""

    rule: MatchedRule
    after: Step


def unblocking(
    place: NetworkNamespace, drop: Step, steps: Sequence[Step], evidence: Evidence
) -> Remedy:
    """Return the remedy for a foreign rule's drop, on all machines that have that rule.

    ``steps`` include those of the dropped packet.
    """
    rule = drop["rule"]
    assert rule is not None
    if change := evidence.blocking_changes.get((place.node, packet_of(drop))):
        undo = undo_everywhere(place.node, change, evidence)
        return Remedy("Undo that command", undo, purpose="undo")
    place, evidence = _in_version_of(drop, place, evidence)
    # A firewall that denies by default is meant to stay, so it gets an exception.
    if default_deny := _default_deny(place, rule):
        advice = "Accept this traffic"
        commands = []
        for options in _exceptions(place, drop, steps, evidence):
            arguments = (*reported(default_deny["repair"]), *accepting(rule["chain"], options))
            if not _is_part_of_repair(arguments, place, rule, evidence):
                commands.append(str(place.command(arguments)))
    else:
        advice = _REMOVE if rule["number"] else "Reset the policy"
        commands = [removal(place, rule)]
    commands += _repairs_of_machines(place, rule, evidence)
    distinct = list(dict.fromkeys(filter(None, commands)))
    return Remedy(advice, *distinct[:_MAX_COMMANDS])


def _in_version_of(
    drop: Step, place: NetworkNamespace, evidence: Evidence
) -> tuple[NetworkNamespace, Evidence]:
    """Switch to the IP version of the firewall, which for a tunnel can differ from the probe's."""
    if drop["outer"] is None:
        return place, evidence
    version = version_of(drop["outer"]["dst"])
    evidence = evidence.of_version(version)
    return replace(place_at(evidence, *place.key) or place, version=version), evidence


def _default_deny(place: NetworkNamespace, rule: MatchedRule) -> Mismatch | None:
    """Return the node's report that a rule drops all that is left at a chain's end, or None."""
    chain = f"{rule['table']} {rule['chain']}"
    for deviation in place.state["deviations"]:
        is_this_rule = deviation["subject"] == chain and deviation["wanted"] == str(rule["number"])
        if deviation["kind"] == "default-deny" and is_this_rule:
            return deviation
    return None


def _is_part_of_repair(
    command: Sequence[str], place: NetworkNamespace, rule: MatchedRule, evidence: Evidence
) -> bool:
    """Return whether a command is among those with which a machine repairs a rule's drops."""
    if not place.is_machine:
        return False
    arguments = _arguments(rule, operation="-A", policy="DROP")
    for blocked in evidence.nodes[place.node]["blocked"]:
        script = reported(blocked["repair"])[-1:]
        is_included = any(shlex.join(command) in each.split(" && ") for each in script)
        if is_included and saved_arguments(blocked["rule"]) == arguments:
            return True
    return False


def _repairs_of_machines(
    place: NetworkNamespace, rule: MatchedRule, evidence: Evidence
) -> Iterator[str]:
    """Yield the commands for the traffic that machines report as blocked by an equal rule."""
    if not place.is_machine:
        return
    arguments = _arguments(rule, operation="-A", policy="DROP")
    for name in dict.fromkeys((place.node, *evidence.nodes)):
        for blocked in evidence.nodes[name]["blocked"]:
            if saved_arguments(blocked["rule"]) == arguments:
                yield on_node(name, [reported(blocked["repair"])])
                yield from repairs_for_next_pod(name, blocked, evidence)


def _exceptions(
    place: NetworkNamespace, drop: Step, steps: Sequence[Step], evidence: Evidence
) -> list[str]:
    """Return the options of iptables rules for the traffic to which a dropped packet belongs."""
    header = outermost_header(drop)
    protocol = header["protocol"]
    if protocol == "ipip":
        protocol = "4"
    elif protocol == "icmp" and evidence.version == 6:
        protocol = "ipv6-icmp"
    service = f"-p {protocol}"
    has_ports = protocol in ("tcp", "udp")
    if has_ports:
        service += f" --dport {header['dport']}"
    if drop["outer"]:
        return [service]  # all nodes need the tunnel, not only these two
    source, destination = _ends(header["src"], header["dst"], place, steps, evidence)
    ends = f"-s {source} -d {destination}"
    is_untracked = _is_untracked(drop, steps)
    if drop["direction"] != "request":
        source_port = f" --sport {header['sport']}" if has_ports else ""
        return [f"{ends} -p {protocol}{source_port}" if is_untracked else REPLIES]
    exceptions = [f"{ends} {service}"]
    # The replies to a forwarded packet meet the same rule, and no rule for their state helps.
    owners = (place_with(evidence, header["src"]), place_with(evidence, header["dst"]))
    if is_untracked and not any(owner and owner.key == place.key for owner in owners):
        source_port = f" --sport {header['dport']}" if has_ports else ""
        exceptions.append(f"-s {destination} -d {source} -p {protocol}{source_port}")
    return exceptions


def _ends(
    source: str,
    destination: str,
    place: NetworkNamespace,
    steps: Sequence[Step],
    evidence: Evidence,
) -> tuple[str, str]:
    """Return the addresses that a packet has if other pods, on any node, replace its two ends."""

    def is_own(address: str) -> bool:
        owner = place_with(evidence, address)
        return owner is not None and owner.key == place.key

    def widened(address: str) -> str:
        return address if is_own(address) else _pod_range_of(address, evidence) or address

    pods = _pod_range_of(source, evidence)
    if is_own(source) or not (pods or node_at(source, evidence)):
        return widened(source), widened(destination)
    nodes = node_sources(evidence.topology, evidence.version)
    if not pods:
        nodes = list(dict.fromkeys((*nodes, source)))
        pods = _pod_range_of(steps[0]["header"]["src"], evidence)
    elif _pod_range_of(destination, evidence):
        # Only packets that leave the pod network are masqueraded to the address of their node.
        nodes = []
    return ",".join(filter(None, (*nodes, pods))), widened(destination)


def _pod_range_of(address: str, evidence: Evidence) -> str:
    """Return the range from which pods get an address; "" if it is in none."""
    if node_at(address, evidence) and parse_address(address) in evidence.topology.by_address:
        return ""  # the ranges of a shared network overlap
    reported_ranges = (node["pod_ranges"] for node in evidence.nodes.values())
    pools = next(filter(None, reported_ranges), ())
    for each in only((*pools, evidence.pod_cidr), version_of(address)):
        if parse_address(address) in Prefix.parse_any(each):
            return each
    return ""


def _is_untracked(drop: Step, steps: Sequence[Step]) -> bool:
    """Return whether a packet belonged to no tracked connection where it was dropped."""
    # The table raw comes before connection tracking.
    if drop["rule"] and drop["rule"]["table"] == "raw":
        return True
    for step in steps:
        is_here = place_of(step) == place_of(drop) and step["outer"] is None
        if not is_here or step["direction"] != drop["direction"]:
            continue
        if step["rule"] and step["rule"]["verdict"] in ("NOTRACK", "CT"):
            return True
        if step["event"] == "conntrack" and step["detail"].endswith(("UNTRACKED", "INVALID")):
            return True
    return False


def _arguments(rule: MatchedRule, operation: str, policy: str) -> list[str]:
    """Return iptables' arguments for an ``operation`` on a rule, or to set a chain's ``policy``."""
    table = [] if rule["table"] == "filter" else ["-t", rule["table"]]
    is_policy = not rule["number"]
    if is_policy:
        return [*table, "-P", rule["chain"], policy]
    return [*table, operation, rule["chain"], *saved_arguments(rule["text"])]


def removal(place: NetworkNamespace, rule: MatchedRule) -> str:
    """Return the command that deletes a rule, or resets a chain's policy."""
    arguments = _arguments(rule, operation="-D", policy="ACCEPT")
    return str(place.command(("iptables", *arguments)))


def deletion_of(place: NetworkNamespace, rule: MatchedRule) -> Deletion:
    """Return what ``removal`` does, for a trial."""
    return place.deletion(("iptables", *_arguments(rule, operation="-D", policy="ACCEPT")))


def is_unlisted(loss: Loss, evidence: Evidence) -> bool:
    """Return whether a firewall's default has dropped a packet, and none of its changes did."""
    if loss.end is None or loss.rule is None or _default_deny(loss.place, loss.rule) is None:
        return False
    return (loss.place.node, packet_of(loss.end)) not in evidence.blocking_changes


def dropping(loss: Loss, evidence: Evidence) -> Finding | None:
    """Describe the foreign rule that dropped or rejected a packet, or return None."""
    place, rule, drop = loss.place, loss.rule, loss.end
    if drop is None or rule is None or rule["owner"] != RuleOwner.USER:
        return None
    verb = "rejects" if rule["verdict"] == "REJECT" else "drops"
    if parse_rule(rule["text"]).is_random:
        verb = f"sometimes {verb}"
    cause = f"{place}'s firewall {verb} {_traffic_name(drop, evidence)} by {rule_text(rule)}"
    if (port := dialed_host_port(loss.exchange, evidence)) and port.node == place.node:
        cause += f", at the host port {port.port} of pod {label(port.pod)}"
    if change := evidence.blocking_changes.get((place.node, packet_of(drop))):
        cause += f", because {shown_command(change)} {_what_changed(change)}"
    remedy = unblocking(place, drop, loss.steps, evidence)
    finding = place.finding(FindingKind.FIREWALL_DROP, Depth.FIREWALL, cause, remedy)
    if remedy.advice != _REMOVE:
        return finding
    place, evidence = _in_version_of(drop, place, evidence)
    # The remedy also covers the machines that report an equal rule.
    alike = (place_at(evidence, name) for name in evidence.nodes if name != place.node)
    others = [each for each in alike if each and remedy.runs(removal(each, rule))]
    deletions = tuple(deletion_of(each, rule) for each in (place, *others))
    return removing(finding, Removal(deletions, is_of_drop=True))


def _what_changed(change: NodeChange) -> str:
    """Return what a change of a firewall has done, as a predicate; a removal matters most."""
    effects = change["effects"]
    removed = [each for each in effects if each["before"] and not each["before"].startswith("-N ")]
    accepting_first = sorted(removed, key=lambda each: not each["before"].endswith("ACCEPT"))
    first, *others = accepting_first or effects
    verb, text = ("removed", first["before"]) if removed else ("added", first["after"])
    if first["kind"] == "set":
        return f"{verb} {text} {'from' if removed else 'to'} the ipset {first['subject']}"
    if len(others) == 0:
        return f"{verb} the rule '{text}'"
    return f"{verb} '{text}' and {len(others)} more"


def _traffic_name(drop: Step, evidence: Evidence) -> str:
    """Name the traffic to which a dropped packet belongs."""
    header, outer = drop["header"], drop["outer"]
    if outer is not None:
        port = f"UDP {outer['dport']}" if outer["dport"] else "IP protocol 4"
        return f"{evidence.network}'s {TUNNELS[outer['tunnel']]} packets ({port})"
    protocol = header["protocol"].upper()
    if drop["direction"] == "reply":
        return f"the {protocol} reply to {header['dst']}"
    owner = place_with(evidence, header["dst"])
    if owner and owner.is_machine and header["dport"] in evidence.node_ports:
        return f"{protocol} packets to the node port {header['dport']}"
    return f"{protocol} packets to {destination_of(header)}"


def _effective_matches(loss: Loss) -> Iterator[_Match]:
    """Yield the foreign rules that may have changed the fate of a lost packet."""
    for step, after in pairwise(loss.steps):
        rule = step["rule"]
        if rule is None or rule["owner"] != RuleOwner.USER or rule["verdict"] not in _EFFECTS:
            continue
        if _is_effective(rule, step, after, loss):
            yield _Match(rule, after)


def _is_effective(rule: MatchedRule, step: Step, after: Step, loss: Loss) -> bool:
    """Return whether the rule that matched in ``step`` may have changed the packet's fate."""
    if rule["verdict"] in ("DNAT", "REDIRECT"):
        return after["event"] == "dnat"
    if rule["verdict"] in ("SNAT", "MASQUERADE"):
        # The source does not decide whether a Service's address is translated.
        is_source_checked = loss.depends_on_rules and not loss.is_untranslated
        is_lost_in_tunnel = step["outer"] is not None and loss.address != loss.target
        return after["event"] == "snat" and (is_source_checked or is_lost_in_tunnel)
    if rule["verdict"] in ("ACCEPT", "RETURN") and rule["table"] != "nat":
        if (rule["table"], rule["chain"], rule["verdict"]) == ("filter", "INPUT", "ACCEPT"):
            return False  # no filter follows it
        # A tunnel's packet passes the rules on its own, before the packet in it does.
        if step["outer"] is not None and loss.end is not None and loss.end["outer"] is None:
            return False
        # Such a rule harms only by skipping one that a later rule in its namespace relies on.
        return loss.rule is not None and place_of(step) == loss.place.key
    return loss.depends_on_rules


def is_redirected(loss: Loss) -> bool:
    """Return whether a foreign rule has changed the destination of a lost packet."""
    return any(match.after["event"] == "dnat" for match in _effective_matches(loss))


def age_of(rule: MatchedRule, key: tuple[str, str], evidence: Evidence) -> float | None:
    """Return how long ago a command set a rule or policy in a namespace; None if none did."""
    text = f"-A {rule['chain']} {rule['text']}"
    if not rule["number"]:
        text = f"-P {rule['chain']} {rule['verdict']}"
    for made in made_in(key, evidence):
        if made.effect["after"] == text and made.effect["subject"].startswith(f"{rule['table']}/"):
            return made.age_s
    return None


def age_of_drop(place: NetworkNamespace, drop: Step, evidence: Evidence) -> float:
    """Return for how long a firewall has dropped a packet; infinity if the journal lacks that."""
    if change := evidence.blocking_changes.get((place.node, packet_of(drop))):
        return evidence.history_of(place.node)["now"] - change["time"]
    assert drop["rule"] is not None
    age_s = age_of(drop["rule"], place.key, evidence)
    return math.inf if age_s is None else age_s


def diverting(loss: Loss, evidence: Evidence, max_age_s: float = math.inf) -> Finding | None:
    """Describe a foreign rule that has translated, untracked, marked or exempted a lost packet.

    A rule that is older than ``max_age_s`` may have worked until a later change, and is skipped.
    """
    matches = [
        match
        for match in _effective_matches(loss)
        if (age_of(match.rule, place_of(match.after), evidence) or 0.0) <= max_age_s
    ]
    if not matches:
        return None
    ranking = list(_EFFECTS)
    match = min(matches, key=lambda match: ranking.index(match.rule["verdict"]))
    place = place_at(evidence, *place_of(match.after))
    if place is None:
        return None
    cause = f"{place} {_effect_text(match, loss, evidence)} ({rule_text(match.rule)})"
    remedy = Remedy("Correct or remove the rule", removal(place, match.rule))
    kind, consequence = FindingKind.FOREIGN_NAT, loss.fate
    if loss.is_untranslated and match.after["event"] != "dnat":
        kind, consequence = FindingKind.SERVICE_BYPASSED, "the address is not translated"
    if loss.rule is not None:
        consequence = f"{loss.place}'s rules or policies drop the packets"
    finding = place.finding(kind, Depth.FIREWALL, cause, remedy, so=consequence)
    return removing(finding, Removal((deletion_of(place, match.rule),)))


def _effect_text(match: _Match, loss: Loss, evidence: Evidence) -> str:
    """Return what a rule does to the packets, as a predicate."""
    dialed = loss.exchange.address
    if services := services_at(dialed, evidence):
        dialed = f"Service {label(services[0])}"
    header = outermost_header(match.after)
    template = _EFFECTS[match.rule["verdict"]]
    return template.format(dialed=dialed, destination=destination_of(header), source=header["src"])
