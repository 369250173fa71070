"""When a cluster stops automatically."""

from __future__ import annotations

import pytest

from podwire.cluster.supervisor.lifetime import Lifetime, parse_ttl
from podwire.emulator.base.errors import UsageError


@pytest.mark.parametrize(("text", "seconds"), [("90s", 90), ("10m", 600), ("1h30m", 5400)])
def test_a_ttl_is_written_as_in_kubernetes(text: str, seconds: float) -> None:
    assert parse_ttl(text) == seconds


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("10", "--ttl: '10' is not a duration such as 90s, 10m or 1h30m"),
        ("", "--ttl: '' is not a duration"),
        ("10 m", "--ttl: '10 m' is not a duration"),
        ("ten", "--ttl: 'ten' is not a duration"),
        ("0", "--ttl: must be between 1s and 8784h, got 0"),
        ("-5m", "--ttl: must be between 1s and 8784h, got -5m"),
        ("500ms", "--ttl: must be between 1s and 8784h, got 500ms"),
        ("999999h", "--ttl: must be between 1s and 8784h, got 999999h"),
    ],
)
def test_an_invalid_ttl_is_rejected(text: str, said: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_ttl(text)
    assert str(caught.value).startswith(said)


def test_the_time_counts_from_when_the_cluster_is_up() -> None:
    now = 0.0
    lifetime = Lifetime(600.0, clock=lambda: now)
    assert lifetime.description() == "It stops automatically in 10m."
    now = 5000.0
    assert lifetime.end_reason() is None
    assert lifetime.status()["ends_at"] is None
    lifetime.begin()
    now = 5599.5
    assert lifetime.end_reason() is None
    assert lifetime.next_check_s() == 0.5
    assert lifetime.status()["ends_at"].endswith("Z")
    now = 5600.0
    assert lifetime.end_reason() == "its TTL of 10m has expired"


def test_a_cluster_has_no_lifetime_limit_by_default() -> None:
    lifetime = Lifetime()
    lifetime.begin()
    assert lifetime.end_reason() is None
    assert lifetime.description() == ""
