"""Recognizes values that are replaced on the way to a cluster: variables, templates, ciphertext."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_CIPHERTEXT: Final = "ENC[AES256_GCM,"
_ADVICE: Final = (
    (
        re.compile(r"\$\{[A-Za-z_]\w*"),
        "a ${VARIABLE} is not substituted; pass the output of envsubst or 'flux build' instead",
    ),
    (
        re.compile(re.escape(_CIPHERTEXT)),
        "a value is encrypted; pass the output of 'sops decrypt' instead",
    ),
    (
        re.compile(r"\{\{.*\}\}"),
        "this is a template; pass its chart's directory with --build, or render it first",
    ),
)


def advice_for(text: str) -> str:
    """Return what to do about the placeholder in a text, or "" if it has none."""
    for pattern, advice in _ADVICE:
        if pattern.search(text):
            return advice
    return ""


def advice_for_valid(obj: Object) -> str:
    """Return the advice for a Service or a policy that is valid in spite of a placeholder."""
    if not obj["kind"].endswith(("Service", "Policy", "NetworkSet")):
        return ""
    return advice_for(json.dumps(obj.get("spec"), default=str))


def has_encrypted_kind(value: object) -> bool:
    """Return whether SOPS has encrypted all of an object, so that it could be anything."""
    return str(dig(value, "kind")).startswith(_CIPHERTEXT)


def remove_sops_metadata(obj: Object) -> None:
    """Remove the field that SOPS adds to an object, as decryption does."""
    if dig(obj, "sops", "mac"):
        del obj["sops"]
