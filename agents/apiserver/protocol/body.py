"""Decodes and checks request bodies in JSON, YAML or protobuf."""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.apiserver.protocol.negotiate import JSON, PROTOBUF, YAML
from podwire.agents.apiserver.protocol.protobuf import protobuf_decoder
from podwire.emulator.base.errors import WireError
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.status import (
    bad_request,
    invalid_options,
    unsupported_media_type,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.apiserver.protocol.request import Request
    from podwire.emulator.kube.apimachinery.objects import Object

ACCEPTED: Final = (JSON, YAML, PROTOBUF)
VALIDATIONS: Final = ("Ignore", "Warn", "Strict")


def media_type(request: Request) -> str:
    """The body's media type without parameters; JSON where none is given."""
    given = request.headers.get("Content-Type", "")
    # aiohttp's clients send this type if the caller gives none, and so does kubectl scale.
    if given in ("", "application/octet-stream"):
        return JSON
    return given.partition(";")[0].strip().lower()


def decode(data: bytes, media: str, schema: str, kind: str) -> Any:
    """A body as JSON data; StatusError 400 or 415."""
    if media == PROTOBUF:
        try:
            return protobuf_decoder().decode(data, schema)
        except WireError as error:
            raise bad_request(f"unable to decode the {kind} in the body: {error}") from None
    try:
        if media == YAML and data[:1] == b"{":
            # What kubectl sends as YAML is JSON, which takes a fiftieth of the time.
            with contextlib.suppress(strict.DecodeError):
                return strict.load_json(data)
        if media == YAML:
            import yaml

            from podwire.emulator.base.files.yamlloader import FastLoader, check_structure

            try:
                check_structure(data, strict.MAX_VALUES)
                loaded = yaml.load(data, FastLoader)
            except (yaml.YAMLError, RecursionError, ValueError) as error:
                raise bad_request(f"error converting YAML to JSON: {error}") from None
            return strict.load_json(json.dumps(loaded, default=str).encode())
        if media == JSON:
            return strict.load_json(data)
    except strict.DecodeError as error:
        raise bad_request(str(error)) from None
    raise unsupported_media_type(media, ACCEPTED)


def _nothing(_: Object) -> Sequence[str]:
    return ()


def validation_mode(query: Any) -> str:
    """``fieldValidation`` of a request; Warn is the server's default for built-in kinds."""
    mode = query.get("fieldValidation") or "Warn"
    if mode not in VALIDATIONS:
        raise invalid_options(
            "CreateOptions",
            f'fieldValidation: Unsupported value: "{mode}": '
            'supported values: "", "Ignore", "Strict", "Warn"',
        )
    return str(mode)


def dry_run(query: Any) -> bool:
    """Whether ``dryRun=All`` was asked for; StatusError 422 for other values."""
    values = query.getall("dryRun", [])
    for value in values:
        if value != "All":
            raise invalid_options(
                "CreateOptions",
                f'dryRun: Unsupported value: "{value}": supported values: "All"',
            )
    return bool(values)


def check_object(
    obj: Any,
    *,
    kind: str,
    group_version: str,
    schema: str,
    mode: str,
    unknown: Callable[[Object], Sequence[str]] = _nothing,
) -> tuple[Object, list[str]]:
    """Check kind, version and fields of a decoded object; return it and the warnings to send.

    ``unknown`` gives the paths of fields the object must not have, where no schema says it.
    Raises StatusError 400 as the real server does.
    """
    if not isinstance(obj, dict):
        raise bad_request(
            f"couldn't get version/kind; json parse error: json: cannot unmarshal "
            f"{'array' if isinstance(obj, list) else type(obj).__name__} into Go value of type "
            "struct { APIVersion string; Kind string }"
        )
    sent_version, sent_kind = obj.get("apiVersion") or group_version, obj.get("kind") or kind
    if sent_version != group_version:
        raise bad_request(
            f"the API version in the data ({sent_version}) does not match the expected API "
            f"version ({group_version})"
        )
    if sent_kind != kind:
        short = group_version.rpartition("/")[2]
        raise bad_request(
            f'{sent_kind} in version "{short}" cannot be handled as a {kind}: converting '
            f"({short}.{sent_kind}) to ({short}.{kind}): unknown conversion"
        )
    obj["kind"], obj["apiVersion"] = kind, group_version
    warnings = check_fields(
        obj, kind=kind, group_version=group_version, schema=schema, mode=mode, unknown=unknown
    )
    return obj, warnings


def check_fields(
    obj: Object,
    *,
    kind: str,
    group_version: str,
    schema: str,
    mode: str,
    unknown: Callable[[Object], Sequence[str]] = _nothing,
) -> list[str]:
    """Check fields against the schema; return the warnings.  StatusError 400."""
    short = group_version.rpartition("/")[2]
    prefix = f'{kind} in version "{short}" cannot be handled as a {kind}: '
    dropped: list[str] = []
    try:
        findings = strict.check(obj, schema, shapes(), strict=mode != "Ignore", dropped=dropped)
    except strict.DecodeError as error:
        raise bad_request(prefix + str(error)) from None
    if mode != "Ignore":
        findings += [f"unknown field {quote(path)}" for path in unknown(obj)]
    if findings and mode == "Strict":
        raise bad_request(f"{prefix}strict decoding error: {', '.join(findings)}")
    return findings + dropped
