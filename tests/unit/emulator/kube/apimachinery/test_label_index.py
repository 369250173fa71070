"""The indexes of labels lose no match, and return few other candidates."""

from __future__ import annotations

from itertools import product

from podwire.emulator.kube.apimachinery.label_index import ObjectsByLabel, SelectorsByLabel
from podwire.emulator.kube.apimachinery.labels import parse

PODS = [{"team": "a", "app": f"app-{number}"} for number in range(20)] + [{"team": "b"}, {}]
TEXTS = ("", "team=a", "team=a,app=app-3", "app in (app-1,app-2)", "team!=a", "!app", "team=c")
SELECTORS = [parse(text) for text in TEXTS]


def test_only_a_single_allowed_value_is_required() -> None:
    selector = parse("a=1,b in (2),c in (3,4),d!=5,e notin (6),f,!g,h>7")
    assert selector.required_labels() == [("a", "1"), ("b", "2")]


def test_every_match_is_a_candidate() -> None:
    pods = ObjectsByLabel((labels, labels) for labels in PODS)
    selectors = SelectorsByLabel([(each, each.required_labels()) for each in SELECTORS])
    for selector, labels in product(SELECTORS, PODS):
        if selector.matches(labels):
            assert labels in pods.candidates(selector.required_labels())
            assert selectors.candidates(labels).count(selector) == 1


def test_the_rarest_label_chooses_the_objects() -> None:
    pods = ObjectsByLabel(enumerate(PODS))
    assert pods.candidates([("team", "a"), ("app", "app-3")]) == [3]
    assert not pods.candidates([("team", "a"), ("app", "other")])


def test_a_label_that_all_selectors_require_does_not_choose_them() -> None:
    selectors = SelectorsByLabel([(number, PODS[number].items()) for number in range(20)])
    assert selectors.candidates(PODS[3]) == [3]
