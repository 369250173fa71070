"""Explains what users' iptables rules have done to a lost packet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.journey import destination_of, place_of
from podwire.emulator.diagnosis.core.objects import label
from podwire.emulator.diagnosis.core.obstacle import MAX_REPAIRED, on_node, reported
from podwire.emulator.diagnosis.core.path import TUNNELS, rule_text
from podwire.emulator.diagnosis.core.places import place_at, place_with
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.net.rule_text import REPLIES, accepting, parse_rule, saved_arguments
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import MatchedRule

# By target: what a rule does to a packet that passes it, the most consequential first.
_EFFECTS: Final = {
    **dict.fromkeys(("DNAT", "REDIRECT"), "redirects packets for {asked} to {destination}"),
    **dict.fromkeys(("SNAT", "MASQUERADE"), "changes the source to {source}"),
    **dict.fromkeys(("NOTRACK", "CT"), "exempts packets for {asked} from connection tracking"),
    **dict.fromkeys(("MARK", "CONNMARK"), "marks packets for {asked}"),
    **dict.fromkeys(("ACCEPT", "RETURN"), "lets packets for {asked} bypass the daemons' rules"),
}


def unblocking(place: NetworkNamespace, drop: Step, evidence: Evidence) -> tuple[str, str]:
    """Return the advice for a foreign rule's drop, and its commands for all machines alike."""
    rule = drop["rule"]
    assert rule is not None
    where = ("default-deny", f"{rule['table']} {rule['chain']}", str(rule["number"]))
    ends = place.state.get("deviations", ())
    end = next((e for e in ends if (e["kind"], e["subject"], e["wanted"]) == where), None)
    if end is None:
        advice = "Remove the rule" if rule["number"] else "Reset the policy"
        first = _removal(place, rule)
    else:
        advice = "Accept this traffic"
        accept = accepting(rule["chain"], _match(drop, rule, evidence))
        first = str(place.command((*reported(end["repair"]), *accept)))
    # The machines know what else the same rule blocks.
    commands = [first]
    for name in dict.fromkeys((place.node, *evidence.nodes) if place.is_machine else ()):
        blocked = evidence.nodes[name]["blocked"]
        same = (e for e in blocked if saved_arguments(e["rule"]) == _arguments(rule, "-A", "DROP"))
        commands += [on_node(name, [reported(each["repair"])]) for each in same]
    return advice, " && ".join([*dict.fromkeys(commands)][: 4 * MAX_REPAIRED])


def _match(drop: Step, rule: MatchedRule, evidence: Evidence) -> str:
    """Return the options of a rule for the traffic to which a packet belongs."""
    header = drop["outer"] or drop["header"]
    protocol = {"ipip": "4"}.get(header["protocol"], header["protocol"])
    if protocol == "icmp" and evidence.version == 6:
        protocol = "ipv6-icmp"
    if drop["direction"] != "request" and not drop["outer"]:
        is_tracked = rule["table"] != "raw"
        return REPLIES if is_tracked else f"-s {header['src']} -d {header['dst']} -p {protocol}"
    port = f" --dport {header['dport']}" if protocol in ("tcp", "udp") else ""
    ends = "" if drop["outer"] else f"-s {header['src']} -d {header['dst']} "
    return f"{ends}-p {protocol}{port}"


def _arguments(rule: MatchedRule, operation: str, policy: str) -> list[str]:
    """Return iptables' arguments for an operation on a rule, or for a policy if it is one."""
    table = [] if rule["table"] == "filter" else ["-t", rule["table"]]
    if not rule["number"]:
        return [*table, "-P", rule["chain"], policy]
    return [*table, operation, rule["chain"], *saved_arguments(rule["text"])]


def _removal(place: NetworkNamespace, rule: MatchedRule) -> str:
    return str(place.command(("iptables", *_arguments(rule, "-D", "ACCEPT"))))


def dropping(loss: Loss, evidence: Evidence) -> Finding | None:
    """Describe the foreign rule that dropped or rejected a packet, or return None."""
    place, rule, drop = loss.place, loss.rule, loss.end
    if drop is None or rule is None or rule["owner"] != RuleOwner.USER:
        return None
    verb = "rejects" if rule["verdict"] == "REJECT" else "drops"
    if parse_rule(rule["text"]).is_random:
        verb = f"sometimes {verb}"
    cause = f"{place}'s firewall {verb} {_traffic(drop, evidence)} by {rule_text(rule)}"
    remedy = ": ".join(unblocking(place, drop, evidence))
    return place.finding(FindingKind.FIREWALL_DROP, Depth.FIREWALL, cause, remedy)


def _traffic(drop: Step, evidence: Evidence) -> str:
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


def _effective(loss: Loss) -> Iterator[tuple[MatchedRule, Step]]:
    """Yield the foreign rules that may have changed the packet's fate, with the next step."""
    for step, after in zip(loss.steps, loss.steps[1:], strict=False):
        rule = step["rule"]
        if rule is None or rule["owner"] != RuleOwner.USER or rule["verdict"] not in _EFFECTS:
            continue
        if rule["verdict"] in ("DNAT", "REDIRECT"):
            matters = after["event"] == "dnat"
        elif rule["verdict"] in ("SNAT", "MASQUERADE"):
            is_outer = step["outer"] is not None and loss.address != loss.target
            is_checked = loss.depends_on_rules and not loss.is_untranslated
            matters = after["event"] == "snat" and (is_checked or is_outer)
        elif rule["verdict"] in ("ACCEPT", "RETURN") and rule["table"] != "nat":
            matters = loss.rule is not None and step in loss.steps_at(loss.place)
        else:
            matters = loss.depends_on_rules
        if matters:
            yield rule, after


def is_redirected(loss: Loss) -> bool:
    """Whether a foreign rule has changed the packet's destination."""
    return any(after["event"] == "dnat" for _, after in _effective(loss))


def diverting(loss: Loss, evidence: Evidence) -> Finding | None:
    """Describe a foreign rule that has translated, untracked, marked or exempted a lost packet."""
    ranked = sorted(_effective(loss), key=lambda each: [*_EFFECTS].index(each[0]["verdict"]))
    if not ranked or not (place := place_at(evidence, *place_of(ranked[0][1]))):
        return None
    (rule, after), address = ranked[0], loss.exchange.address
    header, services = after["outer"] or after["header"], services_at(address, evidence)
    effect = _EFFECTS[rule["verdict"]].format(
        asked=f"Service {label(services[0])}" if services else address,
        destination=destination_of(header),
        source=header["src"],
    )
    is_bypass = loss.is_untranslated and after["event"] != "dnat"
    so = "the address is not translated" if is_bypass else loss.fate
    if loss.rule is not None:
        so = f"{loss.place}'s rules or policies drop the packets"
    kind = FindingKind.SERVICE_BYPASSED if is_bypass else FindingKind.FOREIGN_NAT
    remedy = f"Correct or remove the rule: {_removal(place, rule)}"
    cause = f"{place} {effect} ({rule_text(rule)})"
    return place.finding(kind, Depth.FIREWALL, cause, remedy, so=so)
