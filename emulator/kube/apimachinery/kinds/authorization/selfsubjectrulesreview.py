"""SelfSubjectRulesReview: lists the caller's permissions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import sub
from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import User


def _set_defaults(obj: Object) -> None:
    sub(obj, "spec")


def _review(_: Object, __: User) -> Object:
    """Without RBAC every authenticated user may do everything."""
    return {
        "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        "incomplete": False,
    }


KIND: Final = ResourceType(
    group="authorization.k8s.io",
    version="v1",
    kind="SelfSubjectRulesReview",
    plural="selfsubjectrulesreviews",
    namespaced=False,
    verbs=CREATE_ONLY,
    schema="authorization.v1.SelfSubjectRulesReview",
    strategy=Strategy(set_defaults=_set_defaults, review=_review),
)
