"""Rules of a form that was parsed before mean the same as if they were parsed word by word."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.net.stack.netfilter.iptables.forms import MAX_FORMS, RuleForms
from podwire.emulator.net.stack.netfilter.iptables.restore import learn_rules
from podwire.emulator.net.stack.netfilter.sets.command import run_ipset
from tests.support.operations import executed_lines

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter

CHAINS = ":KUBE-SVC-A - [0:0]\n:KUBE-SEP-B - [0:0]\n:plain - [0:0]\n"
ADDRESS = st.sampled_from(
    ["10.0.0.1", "10.1.2.3/32", "10.2.0.0/16", "0.0.0.0/0", "10.0.0.1,10.0.0.2", "10.0.0.300", "x"]
)
PORT = st.sampled_from(["8", "80", "443", "70000", "http", "80:90"])
TEXT = st.sampled_from(
    [
        "a",
        "web",
        '"ns/web -> 10.0.0.1:80"',
        '"two words"',
        '"-s 10.9.9.9 -j plain"',
        "-s",
        '"q\\"q"',
    ]
)
JUMP = st.sampled_from(["KUBE-SVC-A", "KUBE-SEP-B", "plain", "ACCEPT", "no-such", "K-" + 30 * "x"])
PARTS = st.one_of(
    st.builds("{}-s {}".format, st.sampled_from(["", "! "]), ADDRESS),
    st.builds("{}-d {}".format, st.sampled_from(["", "! "]), ADDRESS),
    st.builds("-m comment --comment {}".format, TEXT),
    st.builds("-p tcp -m tcp {}--dport {}".format, st.sampled_from(["", "! "]), PORT),
    st.builds("-p udp --dport {}".format, PORT),
    st.builds("-p udp -m multiport --dports {}".format, st.sampled_from(["80", "80,443", "x,"])),
    st.builds("-p tcp -m multiport --destination-ports {}".format, PORT),
    st.builds("-m set --match-set {} src".format, st.sampled_from(["one", "two", "none"])),
    st.builds(
        "-m statistic --mode random --probability {}".format,
        st.sampled_from(["0.5", "0.3333333333", "1.5", "."]),
    ),
)
TARGETS = st.one_of(
    st.builds("-j {}".format, JUMP),
    st.builds("--jump {}".format, JUMP),
    st.builds(
        "-j DNAT --to-destination {}".format,
        st.sampled_from(["10.0.0.1", "10.0.0.2:80", "10.0.0.1-10.0.0.9:80-90", "y:80"]),
    ),
    st.just("-j MARK --set-xmark 0x4000/0x4000"),
)
RULES = st.builds(
    lambda parts, target: " ".join([*parts, target]), st.lists(PARTS, max_size=4), TARGETS
)


def fresh() -> Netfilter:
    """A packet filter that knows no forms."""
    kernel = Kernel("n", clock=lambda: 0.0, rng=random.Random(1))
    kernel.root.netfilter.rule_forms = RuleForms()
    for name in ("one", "two"):
        assert run_ipset(kernel.root.netfilter.sets, ["create", name, "hash:ip"]).exit_code == 0
    kernel.root.netfilter.restore(f"*nat\n{CHAINS}COMMIT\n")
    return kernel.root.netfilter


def outcome(netfilter: Netfilter, command: str) -> object:
    """What a command makes of the chain, or its error."""
    netfilter.restore("*nat\n-F KUBE-SVC-A\n-A KUBE-SVC-A -j ACCEPT\nCOMMIT\n")
    try:
        netfilter.restore(f"*nat\n{command}\nCOMMIT\n")
    except UsageError as error:
        return str(error)
    return [rule.spec for rule in netfilter.tables["nat"].chains["KUBE-SVC-A"].rules]


@given(
    st.lists(
        st.tuples(st.sampled_from(["-A {}", "-I {} 1", "-I {}", "-R {} 1", "-R {} 2"]), RULES),
        min_size=1,
        max_size=6,
    )
)
def test_the_rules_before_do_not_change_what_a_rule_means(lines: list[tuple[str, str]]) -> None:
    used = fresh()
    for place, rule in lines:
        command = f"{place.format('KUBE-SVC-A')} {rule}"
        # Each rule once more with another comment, so that it is not the same text.
        for text in (command, command.replace(" -j", " -m comment --comment other -j", 1)):
            assert outcome(used, text) == outcome(fresh(), text)


ENDPOINT = (
    '-A KUBE-SVC-A -m comment --comment "ns/web -> 10.0.0.{0}:80" -m statistic --mode random '
    "--probability 0.0{0} -j KUBE-SEP-B"
)


def test_a_rule_of_a_known_form_takes_a_fraction_of_the_work() -> None:
    netfilter = fresh()

    def lines(number: int) -> int:
        text = f"*nat\n{ENDPOINT.format(number)}\nCOMMIT\n"
        return executed_lines(lambda: netfilter.restore(text))

    first = lines(11)
    assert lines(12) < first / 2
    assert lines(13) == lines(14)


def test_a_namespace_reads_rules_faster_that_were_learned_before() -> None:
    text = (
        "*nat\n-I KUBE-SVC-A -m comment --comment one -m mark --mark 0x123 -j KUBE-SEP-B\nCOMMIT\n"
    )

    def lines() -> int:
        netfilter = Kernel("n", clock=lambda: 0.0, rng=random.Random(1)).root.netfilter
        netfilter.restore(f"*nat\n{CHAINS}COMMIT\n")
        work = executed_lines(lambda: netfilter.restore(text))
        rules = [rule.spec.save() for rule in netfilter.tables["nat"].chains["KUBE-SVC-A"].rules]
        assert rules == ["-m comment --comment one -m mark --mark 0x123 -j KUBE-SEP-B"]
        return work

    before = lines()
    learn_rules(text)
    assert lines() < 0.7 * before


@pytest.mark.parametrize("text", ["-s 10.0.0.{}", "-m mark --mark {}"])
def test_forms_are_limited(text: str) -> None:
    netfilter = fresh()
    for number in range(1, 2 * MAX_FORMS):
        rule = f"{text.format(number)} -j KUBE-SEP-B"
        netfilter.restore(f"*nat\n-A KUBE-SVC-A {rule}\nCOMMIT\n")
    assert 1 <= len(netfilter.rule_forms) <= MAX_FORMS
