"""The fields that are derived from the texts of nodes of earlier releases."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.packets import earlier_releases
from tests.support.diagnosis.bare_attempts import step

NO_FACTS = {"origin": "", "note": "", "link_mtu": 0, "floods": False, "rule": None}


@pytest.mark.parametrize(
    ("event", "detail", "facts"),
    [
        ("route", "10.0.0.0/24 dev cni0", {}),
        ("route", "10.0.0.0/24 dev vx  # detour", {"note": "detour"}),
        ("drop", "another connection took the same port", {"origin": "snat-race"}),
        ("drop", "martian: reverse path", {"origin": "rp-filter"}),
        (
            "drop",
            "link_broken: x (cluster file)",
            {"origin": "cluster-file", "note": "x (cluster file)"},
        ),
        ("drop", "cluster DNS ↔ x (podwire heal)", {"origin": "dns-fault"}),
        ("drop", "a ↔ b is cut (podwire heal)", {"origin": "link-fault"}),
        ("drop", "a has crashed (podwire heal)", {"origin": "process-fault"}),
        ("drop", "too_big: eth0 has mtu 1400", {"link_mtu": 1400}),
        ("fdb", "unknown, flooded", {"floods": True}),
        ("fdb", "on port veth0", {}),
        ("drop", "flooded", {}),
    ],
)
def test_a_step_gets_the_facts_that_its_text_states(event: str, detail: str, facts: Any) -> None:
    old = step("node-0", event, detail=detail, reason="any")
    assert earlier_releases.completed_step(old, "") == old | NO_FACTS | facts
    current = old | {"origin": "x"}
    assert earlier_releases.completed_step(current, "") is current


def completed(chain: str, network: str = "", table: str = "filter", note: str = "", **fields: Any):
    rule = {"chain": chain, "table": table, "note": note}
    return earlier_releases.completed_step(step("node-0", rule=rule, **fields), network)


@pytest.mark.parametrize(
    ("chain", "fields", "owner"),
    [
        ("KUBE-SERVICES", {}, "kube-proxy"),
        ("services", {"table": "kube-proxy"}, "kube-proxy"),
        ("CNI-1234", {"network": "calico"}, "daemon"),
        ("cali-FORWARD", {"network": "calico"}, "daemon"),
        ("calx-FORWARD", {"network": "calico"}, "user"),
        ("cali-FORWARD", {}, "user"),
        ("FORWARD", {"network": "flannel", "detail": "-A FORWARD -o cni0 -j DROP"}, "daemon"),
        ("FORWARD", {"network": "flannel"}, "user"),
    ],
)
def test_the_owner_of_a_rule_follows_from_its_chain(chain: str, fields: Any, owner: str) -> None:
    assert completed(chain, **fields)["rule"]["owner"] == owner


def test_a_rule_is_the_origin_of_its_drop_and_its_note_names_policies() -> None:
    dropped = completed("X", note="policy a/b, rule 1", reason="netfilter", detail="link_broken: x")
    assert (dropped["origin"], dropped["note"]) == ("rule", "")
    assert (dropped["rule"]["policy"], dropped["rule"]["policies"]) == ("a/b", [])
    passed = completed("X", note="web, policies a, b")
    assert (passed["origin"], passed["rule"]["policy"]) == ("", "")
    assert passed["rule"]["policies"] == ["a", "b"]


@pytest.mark.parametrize(
    ("outcome", "failure"),
    [
        ({"failure": "", "text": "refused"}, ""),
        ({"text": "connection refused"}, "refused"),
        ({"text": "not sent: no route"}, "not-sent"),
        ({"text": "no reply"}, ""),
    ],
)
def test_the_failure_of_a_probe(outcome: Any, failure: str) -> None:
    assert earlier_releases.probe_failure(outcome) == failure


@pytest.mark.parametrize(
    ("outcome", "failure"),
    [
        ({"tls_reason": "X", "verify_message": "y", "text": "TLS error: z"}, ("X", "y")),
        ({"text": "TLS error: certificate: expired"}, ("CERTIFICATE_VERIFY_FAILED", "expired")),
        ({"text": "TLS error: wrong version number"}, ("WRONG_VERSION_NUMBER", "")),
        ({"text": "HTTP 200"}, ("", "")),
    ],
)
def test_the_failure_of_tls(outcome: Any, failure: tuple[str, str]) -> None:
    assert earlier_releases.tls_failure(outcome) == failure


def test_a_reported_field_wins_over_the_text() -> None:
    links = [{"effect": "delays it"}, {"effect": "is cut"}, {"effect": "delays", "delays": False}]
    assert [*map(earlier_releases.link_delays, links)] == [True, False, False]
    devices = [{"qdisc_effect": "loses 1 %"}, {"qdisc_effect": ""}]
    devices.append({"qdisc_effect": "", "qdisc_loses": True})
    assert [*map(earlier_releases.qdisc_loses, devices)] == [True, False, True]
