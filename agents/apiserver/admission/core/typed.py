"""The types of an object, by which a changed one is read as if a client had sent it."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.status import internal

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.shapes import Shapes


class Types(NamedTuple):
    """All types, and the name of the object's own; "" if it is unknown."""

    shapes: Shapes
    name: str
    # Whether its schema is that of a custom resource, by which it is pruned and validated later.
    is_custom: bool = False

    def read(self, obj: Object, *, knows_all: bool) -> None:
        """Decode a patched object in place; StatusError 500 if it is none of its kind.

        Unknown fields are lost; if ``knows_all``, they are errors, too.
        """
        name = "" if self.is_custom else self.name
        try:
            findings = strict.check(obj, name, self.shapes, strict=knows_all)
        except strict.DecodeError as error:
            raise internal(str(error)) from None
        if findings:
            raise internal(f"strict decoding error: {', '.join(findings)}")
