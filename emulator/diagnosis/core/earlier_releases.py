"""Supplies the fields that nodes of earlier releases omit, from the texts that they send instead.

Only this module reads the messages of nodes.  Those of a published release never change.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, cast

from podwire.agents import networks
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_messages import ProbeOutcome, RequestOutcome, Step
    from podwire.emulator.host.control.node_state import Device, ImpairedLink
    from podwire.emulator.net.steps import MatchedRule

# The first pattern that is in the detail of a step decides.
_ORIGINS: Final = (
    ("took the same port", DropOrigin.SNAT_RACE),
    ("^martian: reverse path", DropOrigin.RP_FILTER),
    (r"\(cluster file\)$", DropOrigin.CLUSTER_FILE),
    (r"cluster DNS.*\(podwire heal\)$", DropOrigin.DNS_FAULT),
    (r"[↔→].*\(podwire heal\)$", DropOrigin.LINK_FAULT),
    (r"\(podwire heal\)$", DropOrigin.PROCESS_FAULT),
)
_NOTE: Final = "(?:^link_broken: |ARP reply, |neighbor advertisement, |^[^#]* dev [^#]*  # )(.*)"


def completed_step(step: Step, network: str) -> Step:
    """Return a step with all fields."""
    if "origin" in step.keys():  # noqa: SIM118 - mypy would narrow it
        return step
    detail, rule = step["detail"], step["rule"]
    origins = (origin for pattern, origin in _ORIGINS if re.search(pattern, detail))
    fields = {
        "origin": DropOrigin.RULE if rule and step["reason"] else next(origins, ""),
        "note": "" if rule else _group(_NOTE, detail),
        "link_mtu": int(_group(r"^too_big: .*has mtu (\d+)", detail) or 0),
        "floods": step["event"] == "fdb" and detail.endswith("flooded"),
        "rule": rule and _completed_rule(rule, detail, network),
    }
    return cast("Step", {**step, **fields})


def _completed_rule(rule: MatchedRule, detail: str, network: str) -> MatchedRule:
    policy_drops = networks.find(network).policy_drops.values() if network else ()
    is_policy = any(re.search(pattern, detail) for pattern in policy_drops)
    names, owner = (rule["chain"].lower(), rule["table"]), RuleOwner.USER
    if any(name.startswith("kube-") for name in names):
        owner = RuleOwner.KUBE_PROXY
    elif is_policy or any(name.startswith(("cni-", network[:4] or "cni-")) for name in names):
        owner = RuleOwner.DAEMON
    policies = _group(r"\bpolicies (.+)", rule["note"])
    return {
        **rule,
        "owner": owner,
        "policy": _group(r"^policy ([^\s,]+)", rule["note"]),
        "policies": policies.split(", ") if policies else [],
    }


def _group(pattern: str, text: str) -> str:
    found = re.search(pattern, text)
    return found[1] if found else ""


def probe_failure(outcome: ProbeOutcome) -> str:
    """Return ``ProbeOutcome.failure``."""
    if "failure" in outcome:
        return outcome["failure"]
    if "refused" in outcome["text"]:
        return "refused"
    return "not-sent" if outcome["text"].startswith("not sent") else ""


def tls_failure(outcome: RequestOutcome) -> tuple[str, str]:
    """Return ``RequestOutcome.tls_reason`` and ``verify_message``."""
    if "tls_reason" in outcome:
        return outcome["tls_reason"], outcome.get("verify_message", "")
    if message := _group("^TLS error: certificate: (.*)", outcome["text"]):
        return "CERTIFICATE_VERIFY_FAILED", message
    return _group("^TLS error: (.*)", outcome["text"]).upper().replace(" ", "_"), ""


def link_delays(link: ImpairedLink) -> bool:
    """Return ``ImpairedLink.delays``."""
    return link.get("delays", "delays" in link["effect"])


def qdisc_loses(device: Device) -> bool:
    """Return ``Device.qdisc_loses``."""
    return device.get("qdisc_loses", device["qdisc_effect"].startswith("loses"))
