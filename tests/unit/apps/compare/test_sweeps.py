"""``podwire compare --set`` and ``--sweep``."""

from __future__ import annotations

import pytest

from podwire.apps.compare.sweeps import Sweep, combinations, parse_sweep, with_fields
from podwire.emulator.base.errors import UsageError


def test_a_sweep_has_a_network_a_path_and_distinct_values() -> None:
    assert parse_sweep("gossip:a.b=1s, 2s,1s") == Sweep("gossip", "a.b", ("1s", "2s"))
    assert parse_sweep("network.a=[x,y]", single=True) == Sweep("", "a", ("[x,y]",))


def test_spellings_of_one_value_run_once() -> None:
    assert parse_sweep("a=1s,1000ms,0.3s,300ms,0,0s").values == ("1s", "0.3s", "0")
    assert parse_sweep("a=true,True,1,1s").values == ("true", "1", "1s")


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("a", "must be .NETWORK:.FIELD=VALUE"),
        ("=1", "must be .NETWORK:.FIELD=VALUE"),
        ("a..b=1", "must be .NETWORK:.FIELD=VALUE"),
        ("a/b=1", "must be .NETWORK:.FIELD=VALUE"),
        ("a=1,,2", "'' is not a value"),
        ("a=null", "'null' is not a value"),
        ("a=[1,2]", r"'\[1' is not a value"),
        ("type=weave", "use --networks"),
    ],
)
def test_bad_syntax_is_rejected(text: str, error: str) -> None:
    with pytest.raises(UsageError, match=error):
        parse_sweep(text)


def test_a_network_gets_the_cross_product_of_its_sweeps() -> None:
    sweeps = [parse_sweep("b=1,2"), parse_sweep("gossip:a=x,y")]
    assert combinations(sweeps, "gossip") == [
        (("a", "x"), ("b", "1")),
        (("a", "y"), ("b", "1")),
        (("a", "x"), ("b", "2")),
        (("a", "y"), ("b", "2")),
    ]
    assert combinations(sweeps, "weave") == [(("b", "1"),), (("b", "2"),)]
    assert combinations([], "weave") == [()]


@pytest.mark.parametrize("second", ["a=2", "gossip:a=2", "a.b=2"])
def test_a_field_cannot_replace_another(second: str) -> None:
    with pytest.raises(UsageError, match="is given twice for gossip"):
        combinations([parse_sweep("a=1"), parse_sweep(second)], "gossip")


def test_the_cross_product_is_limited() -> None:
    sweeps = [parse_sweep(f"{'a' * length}=1,2") for length in range(1, 10)]
    assert len(combinations(sweeps[:8], "gossip")) == 256
    with pytest.raises(UsageError, match="512 combinations for gossip exceed the limit of 256"):
        combinations(sweeps, "gossip")


def test_values_have_their_yaml_types_and_nest() -> None:
    settings = {"type": "gossip", "a": {"kept": 1}}
    fields = (("a.b", "false"), ("c.d", "3"), ("e", "500ms"))
    changed = with_fields(settings, fields)
    assert changed == {"type": "gossip", "a": {"kept": 1, "b": False}, "c": {"d": 3}, "e": "500ms"}
    assert settings == {"type": "gossip", "a": {"kept": 1}}
