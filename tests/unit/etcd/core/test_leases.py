"""The table of leases keeps nothing of those that are revoked."""

from __future__ import annotations

from podwire.etcd.core.lease import MIN_HEAP, LeaseTable


def test_revoked_leases_of_long_lifetimes_leave_nothing() -> None:
    leases = LeaseTable()
    leases.grant(1, 5, now=0.0)
    for number in range(2, 1000):
        leases.grant(number, 1_000_000, now=0.0)
        leases.revoke(number)
    assert len(leases._heap) <= MIN_HEAP + 2
    assert leases.get_timer() == 5.0
    assert leases.expired(now=6.0) == [1]
