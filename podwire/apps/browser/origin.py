"""Describes the cluster that a session begins with, and the software that runs it."""

from __future__ import annotations

import sys

from podwire.apps.browser.core.input_log import Origin, hash_of_lesson
from podwire.emulator.base.version import VERSION


def current_origin(*, lesson: str = "", source: str = "", network: str = "", seed: int) -> Origin:
    """Return the origin of a lesson with the text ``source``, or of a network's playground."""
    return Origin(
        lesson=lesson,
        lesson_hash=hash_of_lesson(source) if lesson else "",
        network=network,
        system_pods=not lesson,
        network_policies=True,
        seed=seed,
        podwire=VERSION,
        python=f"{sys.version_info.major}.{sys.version_info.minor}",
    )
