"""What reviews of access share: they are answered, not stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import sub
from podwire.emulator.kube.apimachinery.resources import Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Obj
    from podwire.emulator.kube.apimachinery.resources import User


def _set_defaults(obj: Obj) -> None:
    sub(obj, "spec")


def _review(_: Obj, __: User) -> Obj:
    """Without RBAC every authenticated user may do everything."""
    return {"allowed": True}


ACCESS: Final = Strategy(set_defaults=_set_defaults, review=_review)
