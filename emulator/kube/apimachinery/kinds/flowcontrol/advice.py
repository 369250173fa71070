"""The warning for every object of this group."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def advise(obj: Object) -> list[str]:
    """That it has no effect."""
    return [f"API Priority and Fairness is not emulated: this {obj['kind']} is only stored"]
