"""Describes how the outcomes of a case differ."""

from __future__ import annotations

import json
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tests.generated.requests.normalizing import Normalizer
from tests.generated.requests.running import OPAQUE

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.generated.requests.model import Case
    from tests.generated.requests.running import Answer, Outcome

CLASSES: Final = ("effect", "code", "setup")
# Kubernetes can fail to encode its answer after it has written.  To change nothing is right too.
_LATE_REFUSALS: Final = (HTTPStatus.NOT_ACCEPTABLE, HTTPStatus.INTERNAL_SERVER_ERROR)
_ABSENT: Final = "absent"
# What precedes the fields of an object, wherever that is.
_HOLDER: Final = re.compile(
    r"^(\.body(\.items\[\d+]|\.rows\[\d+]\.object)?|\.events\.objects\[\d+])"
)
# If one of these differs in an answer, so does the rest.
_DECISIVE: Final = (".events.sequence", ".body.kind", ".type")
_VERSION: Final = ".metadata.resourceVersion"
_OWNERS: Final = re.compile(r"(?<=\.managedFields).*")
_VARIABLE: Final = re.compile(r'"[^"]*"|\S*\d\S*')


class Difference(NamedTuple):
    """One of ``CLASSES``, what it shares with the differences of the same cause, and the rest."""

    category: str
    signature: str
    detail: str


class _Place(NamedTuple):
    path: str
    ours: str
    real: str


def _places(ours: Any, real: Any, path: str = "") -> Iterator[_Place]:
    if isinstance(ours, dict) and isinstance(real, dict):
        for key in sorted(ours.keys() | real.keys()):
            yield from _places(ours.get(key, _ABSENT), real.get(key, _ABSENT), f"{path}.{key}")
    elif isinstance(ours, list) and isinstance(real, list) and len(ours) == len(real):
        for index, pair in enumerate(zip(ours, real, strict=True)):
            yield from _places(*pair, f"{path}[{index}]")
    elif ours != real or isinstance(ours, bool) != isinstance(real, bool):
        yield _Place(
            path, *(each if each is _ABSENT else json.dumps(each) for each in (ours, real))
        )


def _object_places(ours: Any, real: Any) -> Iterator[tuple[str, _Place]]:
    for key in sorted(ours.keys() | real.keys()):
        for place in _places(ours.get(key, _ABSENT), real.get(key, _ABSENT)):
            yield key, place


def _difference(
    category: str, subject: str, where: str, place: _Place, note: str = ""
) -> Difference:
    path = re.sub(r"\[\d+]", "[]", _OWNERS.sub("", place.path)) or "the object"
    shape = "lacks" if place.ours is _ABSENT else "adds" if place.real is _ABSENT else "differs in"
    detail = f"{where}{place.path}: ours {place.ours}, real {place.real}{note}"
    return Difference(category, f"{subject}: ours {shape} {path}", detail)


def is_refusal(answer: Answer) -> bool:
    return answer.status >= HTTPStatus.BAD_REQUEST


def is_comparable(real: Answer) -> bool:
    """Return False for protobuf, and if etcd is too old for ``sendInitialEvents``."""
    return real.body != OPAQUE and not (
        isinstance(real.body, list) and "RequestWatchProgress is disabled" in str(real.body[:1])
    )


def _gist(answer: Answer) -> str:
    """Return a refusal's message without names and numbers."""
    message = answer.body.get("message", "") if isinstance(answer.body, dict) else answer.body
    text = re.sub(r"^.*? is (invalid|forbidden): |^Operation cannot .*?: ", "", str(message))
    return " ".join(_VARIABLE.sub("…", text).split())[:70]


def _of_codes(case: Case, ours: Answer, real: Answer) -> Difference | None:
    failure = HTTPStatus.INTERNAL_SERVER_ERROR
    both_refuse = is_refusal(ours) and is_refusal(real)
    if ours.status != failure and (
        ours.status == real.status or (both_refuse and real.status == failure)
    ):
        return None
    codes = f"ours {ours.status}, real {real.status}"
    why = next((_gist(each) for each in (real, ours) if is_refusal(each)), "")
    category = "code" if both_refuse else "effect"
    return Difference(category, f"{case.action}: {codes}: {why}".removesuffix(": "), codes)


def compare(case: Case, tag: str, ours: Outcome, real: Outcome) -> list[Difference]:
    """Return the differences, without those that merely follow from another."""
    sides = [(Normalizer(each.before, tag), each) for each in (ours, real)]
    before = list(_object_places(*(names.value(each.before) for names, each in sides)))
    found = [_difference("setup", key.split()[0], f"before: {key} ", at) for key, at in before]
    seen = {place for _, place in before}
    owners_differ = any(".managedFields" in place.path for place in seen)

    def is_new(place: _Place) -> bool:
        return place not in seen and not (owners_differ and ".managedFields" in place.path)

    codes = _of_codes(case, ours.answer, real.answer)
    if codes:
        found.append(codes)
        if codes.category == "effect":
            return found
    after = list(_object_places(*(names.value(each.after) for names, each in sides)))
    if real.answer.status in _LATE_REFUSALS and ours.after == ours.before:
        after = []
    new = [(key, at) for key, at in after if is_new(at)]
    # Any other difference of an object explains that of its version.
    changed = {key for key, at in new if at.path != _VERSION}
    note = ""
    if is_refusal(ours.answer) and is_refusal(real.answer):
        is_406 = ours.answer.status == real.answer.status == HTTPStatus.NOT_ACCEPTABLE
        note = " (both 406)" if is_406 else " (both refused)"
    found += [
        _difference("effect", case.action, f"after: {key} ", at, note)
        for key, at in new
        if at.path != _VERSION or key not in changed
    ]
    if codes or ours.answer.status != real.answer.status or not is_comparable(real.answer):
        return found
    seen |= {place for _, place in after}
    answers = [names.answer(each.answer, is_shared=case.is_shared) for names, each in sides]
    places = list(_places(*answers))
    if ("events" in answers[0]) != ("events" in answers[1]):
        who = "ours" if "events" in answers[0] else "real"
        return [*found, Difference("effect", f"{case.action}: only {who} streams", "")]
    places = [place for place in places if place.path in _DECISIVE] or places
    category = "code" if is_refusal(real.answer) else "effect"
    for place in places:
        inner = place._replace(path=_HOLDER.sub("", place.path))
        if is_new(inner):
            why = f" ({_gist(real.answer)})" if place.path.startswith(".refusal") else ""
            found.append(
                _difference(category, f"{case.action} answer{why}", "answer: ", inner, note)
            )
    return found
