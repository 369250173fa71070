"""The pauses between kube-proxy's syncs."""

from __future__ import annotations

import pytest

from podwire.agents.kubeproxy.core.pause import MAX_GROWN_S, MAX_S, PER_SYNC, Pause, Rest


def test_single_changes_apply_immediately_and_rollout_changes_are_batched() -> None:
    pause = Pause(0.02)
    assert [pause.after(0.001, at_once=False) for _ in range(3)] == [Rest(0.02, 0)] * 3
    rests = [sum(pause.after(0.001, at_once=True)) for _ in range(7)]
    assert rests[:3] == pytest.approx([0.04, 0.08, 0.16])
    assert rests[-1] == MAX_GROWN_S
    # What grew is not for services.
    assert pause.after(0.001, at_once=True).least_s == 0.02
    assert pause.after(0.001, at_once=False) == Rest(0.02, 0)


def test_a_long_sync_is_followed_by_a_long_pause() -> None:
    pause = Pause(0.02)
    assert pause.after(0.1, at_once=False) == pytest.approx((0.1 * PER_SYNC, 0))
    assert pause.after(10, at_once=True) == (MAX_S, 0)
