"""Derives the randomness of simulated code from a seed."""

from __future__ import annotations

import contextlib
import random
import sys
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.imports import is_private
from podwire.testing.patches.installer import PatchSet
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Generator
    from types import FrameType

# Modules that pass entropy on to their callers.
_RELAYS: Final = ("random", "secrets", "uuid")
# Modules whose keys and file names exist outside the simulation.
_REAL_ENTROPY: Final = (
    *(f"podwire.{name}." for name in ("apps", "cli", "cluster", "diagnosis", "map", "testing")),
    *("podwire.emulator.", "tempfile", "multiprocessing", "hypothesis"),
)


@contextlib.contextmanager
def seeded_random(seed: int) -> Generator[None]:
    """Seed the functions of ``random``, and restore their state afterwards."""
    state = random.getstate()
    random.seed(seed)
    try:
        yield
    finally:
        random.setstate(state)


def _source() -> random.Random | None:
    """Return the generator for the caller of the patched function; None for real entropy."""
    simulation = THREAD.simulation
    if simulation is None:
        return None
    frame: FrameType | None = sys._getframe(3)
    while frame is not None and frame.f_globals.get("__name__") in _RELAYS:
        frame = frame.f_back
    if frame is not None and str(frame.f_globals.get("__name__")).startswith(_REAL_ENTROPY):
        return None
    # What a shared module draws during its import outlives the simulation, and is drawn only once.
    while frame is not None and frame.f_code is not type(simulation).run.__code__:
        if frame.f_code.co_name == "_find_and_load":
            return None
        if frame.f_code.co_name == "<module>" and is_private(frame):
            break
        frame = frame.f_back
    return simulation.entropy


def _urandom(real: Any, size: int, /) -> bytes:
    source = _source()
    return bytes(real(size)) if source is None or size < 0 else source.randbytes(size)


def _seed(real: Any, rng: random.Random, a: Any = None, version: int = 2) -> None:
    source = _source() if a is None else None
    real(rng, a if source is None else source.getrandbits(256), version)


# ``uuid4`` and ``secrets`` use the first, and ``random.Random()`` the second.
PATCHES: Final = PatchSet(
    {"os: urandom": _urandom, "random.Random: seed": _seed}, redirect_builtins=True
)
