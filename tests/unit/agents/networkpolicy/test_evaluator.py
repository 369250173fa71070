"""How the checked rules of any kind of policy become its ruling."""

from __future__ import annotations

from podwire.agents.networkpolicy.core.evaluator import CheckedRule, evaluate, show_command
from podwire.agents.networkpolicy.core.flows import Ruling, UnmetCondition

UNDECIDED = Ruling("Global", "guard", "", "")
NEAR, FAR = (UnmetCondition(1, "near", ""),), (UnmetCondition(2, "far", ""),)


def test_the_first_matching_rule_decides_even_if_it_denies() -> None:
    rules = [
        CheckedRule("allow", 1, NEAR),
        CheckedRule("deny", 2, (), name="no"),
        CheckedRule("allow", 3, ()),
    ]
    assert evaluate(UNDECIDED, rules) == UNDECIDED._replace(action="deny", rule=2, rule_name="no")


def test_a_denying_rule_is_never_the_one_that_was_meant_to_match() -> None:
    denying = CheckedRule("deny", 1, NEAR)
    assert evaluate(UNDECIDED, [denying]) == UNDECIDED
    assert evaluate(UNDECIDED, [denying, CheckedRule("pass", 2, FAR)]).misses == FAR


def test_a_cluster_wide_policy_is_shown_without_a_namespace() -> None:
    assert show_command("tier", "admin", "") == "kubectl get tier admin -o yaml"
