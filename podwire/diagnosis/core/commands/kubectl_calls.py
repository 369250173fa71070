"""Reads the arguments of a kubectl or calicoctl command."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Object

_OPTIONS_WITH_VALUE: Final = (
    *("-n", "--namespace", "-p", "--patch", "--type", "-o", "-f", "--name"),
    *("-l", "--selector", "--field-selector"),
)


class Call(NamedTuple):
    """The arguments of kubectl or calicoctl; ``operands`` has "kind/name" as two words."""

    verb: str
    operands: list[str]
    options: dict[str, str]
    # The operands as they were given.
    words: list[str]

    @property
    def namespace(self) -> str:
        """The namespace of the option, or ""."""
        return self.options.get("-n") or self.options.get("--namespace", "")

    @property
    def patch(self) -> str:
        """The text of the patch, or ""."""
        return self.options.get("-p") or self.options.get("--patch", "")


def parse_call(words: Sequence[str]) -> Call | None:
    """Return the arguments of a command if it runs kubectl or calicoctl."""
    if words[:2] == ["podwire", "calicoctl"]:
        words = words[1:]
    if not words or words[0] not in ("kubectl", "calicoctl"):
        return None
    given = []
    options = {}
    remaining = iter(words[1:])
    for word in remaining:
        if word in _OPTIONS_WITH_VALUE:
            options[word] = next(remaining, "")
        elif word.startswith("-"):
            name, _, value = word.partition("=")
            options[name] = value
        else:
            given.append(word)
    if not given:
        return None
    operands = [part for word in given[1:] for part in word.split("/", 1)]
    return Call(given[0], operands, options, given[1:])


def printed_objects(words: Sequence[str]) -> list[Object]:
    """Return the objects of the manifests among a command's words, such as those of ``echo``."""
    objects: list[Object] = []
    for word in (word for word in words if word.startswith("{")):
        with contextlib.suppress(ValueError):
            manifest = json.loads(word)
            objects += manifest.get("items") or [manifest]
    return [obj for obj in objects if "kind" in obj and dig(obj, "metadata", "name")]
