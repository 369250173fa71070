"""RuntimeClass (pkg/registry/node/runtimeclass); it does not affect how pods run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, printer_of, text_at
from podwire.emulator.kube.apimachinery.names import dns1123_label
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


def _validate(obj: Object) -> list[FieldError]:
    return fe.checked("handler", obj.get("handler") or "", dns1123_label)


KIND: Final = ResourceType(
    group="node.k8s.io",
    version="v1",
    kind="RuntimeClass",
    plural="runtimeclasses",
    namespaced=False,
    schema="node.v1.RuntimeClass",
    printer=printer_of(
        NAME,
        Column("Handler", "The name of the runtime's configuration.", cell=text_at("handler")),
        AGE,
    ),
    strategy=Strategy(
        validate=_validate,
        immutable=(Immutable("handler"),),
        allow_unconditional_update=False,
        allow_create_on_update=True,
        allows_any_finalizer=True,
    ),
)
