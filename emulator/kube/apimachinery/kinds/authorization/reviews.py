"""Code shared by access reviews, which are evaluated but not stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import sub
from podwire.emulator.kube.apimachinery.resources import Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User


def _set_defaults(obj: Object) -> None:
    sub(obj, "spec")


def _review(_: Object, __: User) -> Object:
    raise AssertionError("the API server's authorizer replaces this function")


ACCESS: Final = Strategy(set_defaults=_set_defaults, review=_review)
