"""ServiceAccount: who a pod is to the API server (pkg/registry/core/serviceaccount)."""

from __future__ import annotations

from typing import Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, count_at, printer_of
from podwire.emulator.kube.apimachinery.resources import (
    CREATE_ONLY,
    ResourceType,
    Strategy,
    Subresource,
)

_TOKEN_REQUEST: Final = ResourceType(
    "authentication.k8s.io",
    "v1",
    "TokenRequest",
    "tokenrequests",
    schema="authentication.v1.TokenRequest",
)
KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ServiceAccount",
    plural="serviceaccounts",
    short_names=("sa",),
    subresources=(Subresource.with_body("token", CREATE_ONLY, _TOKEN_REQUEST),),
    schema="core.v1.ServiceAccount",
    printer=printer_of(
        NAME, Column("Secrets", "Number of secrets.", cell=count_at("secrets")), AGE
    ),
    strategy=Strategy(return_deleted_object=True),
)
