"""Describes the cluster that a session begins with, and the software that runs it."""

from __future__ import annotations

import importlib.metadata
import sys

from podwire.apps.browser.core.input_log import Origin, hash_of_lesson


def current_origin(*, lesson: str = "", source: str = "", network: str = "", seed: int) -> Origin:
    """Return the origin of a lesson with the text ``source``, or of a network's playground."""
    try:
        version = importlib.metadata.version("podwire")
    except importlib.metadata.PackageNotFoundError:
        version = "(a checkout that is not installed)"
    return Origin(
        lesson=lesson,
        lesson_hash=hash_of_lesson(source) if lesson else "",
        network=network,
        system_pods=not lesson,
        seed=seed,
        podwire=version,
        python=f"{sys.version_info.major}.{sys.version_info.minor}",
    )
