"""SelfSubjectRulesReview: lists the caller's permissions."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.kinds.authorization.reviews import ACCESS
from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType

KIND: Final = ResourceType(
    group="authorization.k8s.io",
    version="v1",
    kind="SelfSubjectRulesReview",
    plural="selfsubjectrulesreviews",
    namespaced=False,
    verbs=CREATE_ONLY,
    schema="authorization.v1.SelfSubjectRulesReview",
    strategy=ACCESS,
)
