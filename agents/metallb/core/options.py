"""The settings of a speaker container."""

from __future__ import annotations

from typing import Final, NamedTuple

# The values of --log-level, from the most verbose one.
LEVELS: Final = ("all", "debug", "info", "warn", "error", "none")


class MemberlistOptions(NamedTuple):
    """``port`` is 0 for the default one, and ``key`` is empty for no encryption."""

    port: int = 0
    key: bytes = b""
    profile: str = "lan"


class Options(NamedTuple):
    """``memberlist`` is None if it is disabled."""

    pod: str
    namespace: str
    log_level: str
    ignores_exclusion: bool
    memberlist: MemberlistOptions | None
