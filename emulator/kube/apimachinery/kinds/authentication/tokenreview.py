"""TokenReview: authenticates a token."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User


def _review(_: Object, __: User) -> Object:
    """The API server has the tokens: it replaces this with the real result."""
    return {"user": {}, "error": "there are no tokens"}


KIND: Final = ResourceType(
    group="authentication.k8s.io",
    version="v1",
    kind="TokenReview",
    plural="tokenreviews",
    namespaced=False,
    verbs=CREATE_ONLY,
    schema="authentication.v1.TokenReview",
    strategy=Strategy(review=_review),
)
