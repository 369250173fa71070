"""The protocol number, which decides whether two machines can be in one cluster."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.link.channel import Rejected

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.cluster.multihost.core.messages import Greeting

# Raise it when a machine of the last release would reject or misread anything that this version
# sends, or the reverse: frames, datagrams, the roster, the cluster's description, the hub's
# requests, or control methods.  An optional field that older machines ignore needs no new number.
# tests/released/test_protocol.py fails when the messages change.
PROTOCOL: Final = 1


@functools.cache
def version() -> str:
    """Return the version of this program, which is only displayed."""
    import importlib.metadata

    try:
        return importlib.metadata.version("podwire")
    except importlib.metadata.PackageNotFoundError:
        return "unknown"


def greeting() -> Greeting:
    """Return the fields with which this machine applies and opens a link."""
    release = version()
    return {"protocol": PROTOCOL, "version": version(), "release": release}


def version_in(theirs: Mapping[str, Any]) -> str:
    """Return the version of the machine that sent a greeting."""
    return str(theirs.get("version", theirs["release"]))[:40]


def check_greeting(theirs: Mapping[str, Any], peer: str, own: str) -> None:
    """Raise Rejected unless machine ``peer`` speaks the protocol of this machine, ``own``."""
    if (number := theirs.get("protocol", 1)) != PROTOCOL:
        raise Rejected(
            f"machine {peer} runs Podwire {version_in(theirs)} with protocol {number!r:.20}, but "
            f"machine {own} runs {version()} with protocol {PROTOCOL}; install the same version "
            "on both"
        )
