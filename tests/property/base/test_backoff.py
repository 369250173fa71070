"""The shared backoff: its sequence, and its use of randomness, on which seeded runs depend."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter

POLICIES = st.builds(
    BackoffPolicy, st.floats(0.001, 10), st.floats(0.001, 600), st.floats(1.5, 3), st.none()
)


@given(POLICIES)
def test_delays_grow_to_the_maximum_and_restart_after_a_reset(policy: BackoffPolicy) -> None:
    backoff = Backoff(policy)
    expected = [min(policy.initial_s * policy.factor**n, policy.max_s) for n in range(40)]
    for _ in range(2):
        assert [backoff.next_delay_s() for _ in expected] == pytest.approx(expected)
        backoff.reset()
    assert [policy.delay_s(failures) for failures in range(1, 41)] == pytest.approx(expected)
    assert policy.delay_s(10**6) == policy.max_s


@given(POLICIES, st.integers())
def test_jitter_draws_one_number_for_each_delay(policy: BackoffPolicy, seed: int) -> None:
    rng, reference = random.Random(seed), random.Random(seed)
    exact, jittered = Backoff(policy, rng), Backoff(policy._replace(jitter=Jitter(0.8, 0.4)), rng)
    for _ in range(10):
        assert jittered.next_delay_s() == exact.next_delay_s() * (0.8 + 0.4 * reference.random())
    assert rng.getstate() == reference.getstate()
