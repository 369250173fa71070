"""Traces as text: what a reader needs, in the order it happened."""

from __future__ import annotations

from typing import Any

from podwire.agents.calico.network import Calico
from podwire.cluster.client.trace_text import comments, last_seen, render

SYN = "IP 10.2.1.5.40000 > 10.3.0.1.80: Flags [S], seq 1, win 65535, options [mss 1410], length 0"
SENT = SYN.replace("10.3.0.1.80", "10.2.7.3.80")


def step(
    stage: str, detail: str, packet: str = SYN, *, netns: str = "root", ttl: int = 64
) -> dict[str, Any]:
    return {
        "at": 0.0,
        "node": "node-0",
        "netns": netns,
        "stage": stage,
        "detail": detail,
        "packet": packet,
        "ttl": ttl,
    }


STEPS = [
    step("device", "locally generated", netns="cni-1"),
    step("device", "eth0 transmits", netns="cni-1"),
    step("hook", "conntrack NEW"),
    step(
        "hook",
        "nat KUBE-SERVICES rule 2: -A KUBE-SERVICES -d 10.3.0.1/32 -p tcp -m comment"
        ' --comment "default/web cluster IP" -m tcp --dport 80 -j KUBE-SVC-A',
    ),
    step("hook", "nat KUBE-SVC-A rule 1: -A KUBE-SVC-A -j DNAT --to-destination 10.2.7.3:80"),
    step("nat", "PREROUTING DNAT 10.3.0.1:80 → 10.2.7.3:80", SENT),
    step("hook", "filter FORWARD rule 1: -A FORWARD -j KUBE-NOTHING", SENT, ttl=63),
    step("neigh", "10.2.7.0 dev flannel.1 lladdr 02:00:00:00:00:01 PERMANENT", SENT, ttl=63),
    step("device", "flannel.1 transmits", SENT, ttl=63),
]


def test_each_step_is_a_line_under_the_packet_it_happened_to() -> None:
    syn, sent = SYN.removeprefix("IP "), SENT.removeprefix("IP ")
    assert render(STEPS, {"cni-1": "web-1"}).splitlines() == [
        "",
        "node-0, pod web-1",
        f"      {syn}, ttl 64",
        "     device  locally generated",
        "     device  eth0 transmits",
        "",
        "node-0",
        f"      {syn}, ttl 64",
        "  conntrack  NEW",
        f"       rule  {STEPS[3]['detail']}",
        "       rule  nat KUBE-SVC-A rule 1: -A KUBE-SVC-A -j DNAT --to-destination 10.2.7.3:80",
        "        nat  PREROUTING DNAT 10.3.0.1:80 → 10.2.7.3:80",
        f"      {sent}, ttl 64",
        f"      {sent}, ttl 63",
        "       rule  filter FORWARD rule 1: -A FORWARD -j KUBE-NOTHING",
        "      neigh  10.2.7.0 dev flannel.1 lladdr 02:00:00:00:00:01 PERMANENT",
        "     device  flannel.1 transmits",
    ]


def test_verbose_leaves_nothing_out() -> None:
    text = render(STEPS, {})
    assert "node-0, netns cni-1\n" in text
    assert "rule  filter FORWARD rule 1: -A FORWARD -j KUBE-NOTHING\n" in text
    assert "options [mss 1410], length 0, ttl 64\n" in text


def test_a_retransmitted_probe_is_shown_once() -> None:
    text = render([*STEPS, *STEPS], {})
    assert text.count("locally generated") == 1
    assert text.endswith("\nThe probe was sent 2 times; only the first is shown.\n")


def test_a_lost_probe_was_last_seen_on_its_way_to_a_neighbour() -> None:
    assert last_seen(STEPS, {}) == "last seen on node-0: flannel.1 transmits, to 10.2.7.0"
    assert last_seen(STEPS[:2], {"cni-1": "web-1"}) == (
        "last seen on node-0, pod web-1: eth0 transmits"
    )
    assert last_seen([], {}) == "the probe was not seen on any node"


def test_hashes_are_left_out_of_the_comments_of_a_rule() -> None:
    rule: Any = {"comment": "cali:MkEsEpbj_lv6z2C-; Drop if no policies passed packet"}
    assert comments(rule, Calico.hidden_comments) == "  # Drop if no policies passed packet"
