"""The settings of a speaker container."""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.kube.metallb.roster import BUILT_IN_PORT

# The values of --log-level, from the most verbose one.
LEVELS: Final = ("all", "debug", "info", "warn", "error", "none")


class MemberlistOptions(NamedTuple):
    """``port`` is 0 for the default one, and ``key`` is empty for no encryption.

    If ``yields_port``, any program that binds the port takes it from the speaker, and a firewall
    may admit the default port instead.  If ``is_quiet``, the speaker sends fewer probes than
    MetalLB while all members respond.
    """

    port: int = 0
    key: bytes = b""
    profile: str = "lan"
    yields_port: bool = False
    is_quiet: bool = False


# A user who has not installed MetalLB expects every port to be free, and little idle traffic.
BUILT_IN_MEMBERLIST: Final = MemberlistOptions(BUILT_IN_PORT, yields_port=True, is_quiet=True)


class Options(NamedTuple):
    """``memberlist`` is None if it is disabled."""

    pod: str
    namespace: str
    log_level: str
    ignores_exclusion: bool
    memberlist: MemberlistOptions | None
