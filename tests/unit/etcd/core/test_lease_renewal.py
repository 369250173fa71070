"""A lease can be renewed only before it expires."""

from __future__ import annotations

import pytest

from podwire.etcd.core.lease import LeaseTable


def test_a_renewal_in_time_starts_the_ttl_again() -> None:
    leases = LeaseTable()
    leases.grant(1, 5, now=0.0)
    assert leases.renew(1, now=4.5) == 5
    assert leases.expired(now=9.0) == []
    assert leases.expired(now=9.5) == [1]


@pytest.mark.parametrize("now", [5.0, 5.4])
def test_an_expired_lease_is_not_renewed_while_it_waits_to_be_revoked(now: float) -> None:
    leases = LeaseTable()
    leases.grant(1, 5, now=0.0)
    assert leases.renew(1, now=now) == 0
    assert leases.remaining_s(1, now=now) == -1
    assert leases.expired(now=now) == [1]
