"""Removes from an outcome what a server may choose freely."""

from __future__ import annotations

import itertools
import json
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final

from tests.generated.requests.options import OTHER_UID
from tests.generated.requests.running import POLICY_MARK

if TYPE_CHECKING:
    from tests.generated.requests.model import Object
    from tests.generated.requests.running import Answer

_PLACEHOLDERS: Final = (
    # The times that requests name are in 2020.
    (re.compile(r"(?!2020)\d{4}-\d\d-\d\d[T ][\d:.]+(Z|\+00:00)"), "<time>"),
    (re.compile(rf"(?!{OTHER_UID})[0-9a-f]{{8}}(-[0-9a-f]{{4}}){{3}}-[0-9a-f]{{12}}"), "<new uid>"),
    (re.compile(r"(?<=-made-)\w{5}|(?<=kube-api-access-)\w{5}"), "*"),
    (re.compile(r"\b10\.\d+\.\d+\.\d+"), "<address>"),
    (re.compile(r"eyJ[\w-]+\.[\w-]+\.[\w-]+"), "<token>"),
    (re.compile(r'"(\d+[smh])+"'), '"<age>"'),
)
_TIMES: Final = ("Time", "Timestamp")
_REPORT: Final = re.compile(rf"{POLICY_MARK}([^\"]*)")


class Normalizer:
    """Names uids and resourceVersions after the objects that had them before the request."""

    def __init__(self, before: dict[str, Object], tag: str) -> None:
        self._texts = {obj["metadata"]["uid"]: f"<uid of {key}>" for key, obj in before.items()}
        self._texts[tag] = "TAG"
        self._versions = {obj["metadata"]["resourceVersion"] for obj in before.values()}

    def value(self, original: Any) -> Any:
        """Return the normalized copy of any JSON value."""
        text = json.dumps(original)
        for old, new in self._texts.items():
            text = text.replace(old, new)
        for pattern, placeholder in _PLACEHOLDERS:
            text = pattern.sub(placeholder, text)
        return json.loads(text, object_hook=self._mapping)

    def _mapping(self, obj: Object) -> Object:
        if (version := obj.get("resourceVersion")) and isinstance(version, str):
            obj["resourceVersion"] = "<old>" if version in self._versions else "<new>"
        if isinstance(entries := obj.get("managedFields"), list) and entries:
            # Their order depends on the second in which each was written.
            obj["managedFields"] = {_owner(entry): entry for entry in entries}
        # Go writes an unset time as null, which no client tells from a missing one.
        return {k: v for k, v in obj.items() if v is not None or not k.endswith(_TIMES)}

    def answer(self, answer: Answer, *, is_shared: bool) -> Object:
        """Return what is compared of an answer, apart from its code."""
        reports = sorted({*_REPORT.findall(" ".join(answer.warnings))})
        others = [each for each in answer.warnings if POLICY_MARK not in each]
        result = {"policy": ", ".join(reports), "has_warnings": bool(others)}
        body = self.value(answer.body)
        if answer.status >= HTTPStatus.BAD_REQUEST:
            return {"policy": result["policy"], "refusal": _status(body)}
        if isinstance(body, list):
            return result | {"events": _events(body)}
        return result | {"type": answer.media_type, "body": _document(body, is_shared=is_shared)}


def _owner(entry: Any) -> str:
    if not isinstance(entry, dict):
        return str(entry)
    return " ".join(str(entry[k]) for k in ("manager", "operation", "subresource") if k in entry)


def _status(body: Any) -> Object:
    if not isinstance(body, dict):
        return {}
    causes = (body.get("details") or {}).get("causes") or ()
    fields = sorted({each["field"] for each in causes if each.get("field")})
    return {"reason": body.get("reason", ""), "fields": " ".join(fields)}


def _document(body: Any, *, is_shared: bool) -> Any:
    if not isinstance(body, dict):
        return body
    if body.get("kind") == "Status":
        body.pop("message", None)
    if "items" in body or "rows" in body:
        # The version of a list, and what follows its page, also depend on other cases.
        metadata = body.setdefault("metadata", {})
        for key in metadata.keys() & {"resourceVersion", "continue"}:
            metadata[key] = metadata[key] and "<set>"
        if is_shared:
            metadata.pop("continue", None)
    for column in body.get("columnDefinitions") or ():
        column.pop("description", None)
    return body


def _events(events: list[Object]) -> Object:
    kept = []
    for event in events:
        obj = event["object"]
        if event["type"] == "ERROR":
            obj = {"code": obj.get("code"), **_status(obj)}
        elif event["type"] == "BOOKMARK":
            if not (annotations := obj.get("metadata", {}).get("annotations")):
                continue
            obj = {"annotations": annotations}
        kept.append((event["type"], _document(obj, is_shared=False)))
    initial = sorted(itertools.takewhile(lambda each: each[0] == "ADDED", kept), key=_name)
    kept[: len(initial)] = initial
    sequence = ", ".join(f"{each[0]} {_name(each)}".strip() for each in kept)
    return {"sequence": sequence, "objects": [obj for _, obj in kept]}


def _name(event: tuple[str, Object]) -> str:
    rows = event[1].get("rows")
    return str(rows[0]["cells"][0] if rows else event[1].get("metadata", {}).get("name", ""))
