"""SelfSubjectReview: returns the caller's identity."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User


def _review(_: Object, user: User) -> Object:
    return {"userInfo": {"username": user.name, "groups": list(user.groups)}}


KIND: Final = ResourceType(
    group="authentication.k8s.io",
    version="v1",
    kind="SelfSubjectReview",
    plural="selfsubjectreviews",
    namespaced=False,
    verbs=CREATE_ONLY,
    schema="authentication.v1.SelfSubjectReview",
    strategy=Strategy(review=_review),
)
