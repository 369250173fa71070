"""What to change when pytest rejects a fixture that uses a cluster."""

from __future__ import annotations

import re
from typing import Final

TITLE: Final = "how to fix the fixture"
# pytest raises the same type for all of these errors, so only their messages tell them apart.
_WIDER_SCOPE: Final = re.compile(r"ScopeMismatch: .*? fixture '?(podwire_cluster|podwire_shared)\b")
_UNHANDLED: Final = re.compile(r"requested an async fixture ('\w+').* no plugin or hook")


def advice_for(message: str) -> str | None:
    """Return the remedy for a message of pytest; None if it is about something else."""
    if found := _WIDER_SCOPE.match(message):
        return (
            f"{found[1]} lasts for one test. In a fixture with a wider scope, request "
            "podwire_session instead. Its tests get the same cluster from podwire_shared."
        )
    if found := _UNHANDLED.search(message):
        return (
            "Podwire runs async fixtures only in virtual time, and only with function scope. "
            f"Make {found[1]} synchronous, and use the cluster through "
            "podwire.SyncCluster(cluster=...), which needs no other plugin.\n"
            "Alternatively, install pytest-asyncio, declare the fixture with "
            "@pytest_asyncio.fixture, and mark its tests with @pytest.mark.asyncio. For a fixture "
            "with a wider scope, pass that scope to both as loop_scope."
        )
    return None
