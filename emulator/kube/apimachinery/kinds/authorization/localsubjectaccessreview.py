"""LocalSubjectAccessReview: checks a subject's access in one namespace."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.kinds.authorization.reviews import ACCESS
from podwire.emulator.kube.apimachinery.resources import CREATE_ONLY, ResourceType

KIND: Final = ResourceType(
    group="authorization.k8s.io",
    version="v1",
    kind="LocalSubjectAccessReview",
    plural="localsubjectaccessreviews",
    verbs=CREATE_ONLY,
    schema="authorization.v1.LocalSubjectAccessReview",
    strategy=ACCESS,
)
