"""The loopback addresses of this process, for tests that bind a fixed port on the host.

Importing this module claims a range, 127.X.0.0/16, in the way that a cluster does.  Neither
another worker, nor the tests of another clone, nor a cluster can take it until the process exits.

The range differs between workers, so its addresses must not appear in the ID of a test.
"""

from __future__ import annotations

import os
from typing import Final

from podwire.cluster.spec.plan import FIRST_RANGE, LAST_RANGE
from podwire.cluster.state.loopback_ranges import try_claim


def _claim_until_exit() -> int:
    """Claim a free range, if possible one that no cluster would choose."""
    unused = list(range(1, FIRST_RANGE))
    # Successive runs begin at different ranges, to avoid servers that a killed run left behind.
    first = os.getpid() % len(unused)
    for loopback_range in (*unused[first:], *unused[:first], *range(FIRST_RANGE, LAST_RANGE + 1)):
        if (claim := try_claim(loopback_range)) is not None:
            claim.detach()
            return loopback_range
    raise AssertionError("all loopback ranges are in use; run fewer tests at a time")


OWN_RANGE: Final = _claim_until_exit()
# The first two octets of the addresses.
OWN_PREFIX: Final = f"127.{OWN_RANGE}"
