"""Keeps the objects that only name Services: ConfigMaps, Ingresses and Gateway API routes.

An invalid one is kept too, and the cluster gets only those that its blueprint selects.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.apps.reach.core.named.routes import GATEWAY_GROUP, GATEWAY_ROUTES
from podwire.apps.reach.inputs.model import Document, group_of
from podwire.apps.reach.inputs.validation import read_ingress
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.kube.apimachinery.objects import Object


class References:
    """Collects the objects; a later one replaces an earlier one of the same name."""

    def __init__(self, namespace: str) -> None:
        self._namespace = namespace
        self._documents: dict[tuple[str, str, str], Document] = {}

    def add(self, obj: Object, origin: str) -> bool:
        """Keep an object if it has one of the kinds; return whether it has."""
        header = obj["apiVersion"], obj["kind"]
        is_route = group_of(obj) == GATEWAY_GROUP and obj["kind"] in GATEWAY_ROUTES
        if not is_route and header not in (
            ("v1", "ConfigMap"),
            ("networking.k8s.io/v1", "Ingress"),
        ):
            return False
        namespace = namespace_of(obj) or self._namespace
        kept = {**obj, "metadata": {**obj["metadata"], "namespace": namespace}}
        self._documents[obj["kind"], namespace, name_of(obj)] = Document(kept, printable(origin))
        return True

    def warnings(self) -> Iterator[str]:
        """Yield the first problem of each Ingress that the API server would reject."""
        for (kind, namespace, name), document in self._documents.items():
            if kind == "Ingress" and name and (problems := read_ingress(document.object).problems):
                title = f"{document.origin}: Ingress {namespace}/{name}"
                yield f"{title}: Kubernetes would reject it as written: {problems[0]}."

    def documents(self) -> tuple[Document, ...]:
        """Return the objects, sorted by kind, namespace and name."""
        return tuple(self._documents[key] for key in sorted(self._documents))
