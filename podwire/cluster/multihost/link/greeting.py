"""The greeting of a machine: all machines of a cluster must run the same version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.multihost.link.channel import Rejected
from podwire.emulator.base.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.cluster.multihost.core.messages import Greeting

MAX_SHOWN_CHARACTERS: Final = 40


def greeting() -> Greeting:
    """Return the fields with which this machine applies and opens a link.

    Every version compares or displays some of them, so that it can reject any other by name.
    """
    return {"protocol": VERSION, "version": VERSION, "release": VERSION}


def check_greeting(theirs: Mapping[str, Any], peer: str, own: str) -> None:
    """Raise Rejected unless machine ``peer`` runs the version of this machine, ``own``."""
    version = str(theirs.get("version", theirs["release"]))
    if version != VERSION:
        raise Rejected(
            f"machine {peer} runs Podwire {version[:MAX_SHOWN_CHARACTERS]}, but machine {own} runs "
            f"{VERSION}; install the same version on both, and restart a machine that has joined "
            "with 'podwire stop' and 'podwire start'"
        )
