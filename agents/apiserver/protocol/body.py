"""Decodes and checks request bodies in JSON, YAML or protobuf."""

from __future__ import annotations

import contextlib
import json
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.apiserver.definitions import shapes
from podwire.agents.apiserver.protocol.negotiate import JSON, PROTOBUF, YAML
from podwire.agents.apiserver.protocol.protobuf import protobuf_decoder
from podwire.emulator.base.errors import WireError
from podwire.emulator.kube.apimachinery import strict
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.resources import ResourceType
from podwire.emulator.kube.apimachinery.status import (
    bad_request,
    unsupported_media_type,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.apiserver.protocol.call import Call
    from podwire.agents.apiserver.protocol.request import Request
    from podwire.agents.apiserver.storage.worker_pool import WorkerPool
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.options import WriteOptions

    # Returns the paths of the fields that an object must not have, where no built-in type says so.
    Unknown = Callable[[Object], Sequence[str]]

ACCEPTED: Final = (JSON, YAML, PROTOBUF)
_DELETE_OPTIONS: Final = ResourceType("", "v1", "DeleteOptions", "", schema="meta.v1.DeleteOptions")
# Older versions of a kind that have the same fields.
_SAME_VERSIONS: Final = {("Eviction", "policy/v1beta1")}


def media_type(request: Request) -> str:
    """The body's media type without parameters; JSON where none is given."""
    given = request.headers.get("Content-Type", "")
    # aiohttp's clients send this type if the caller gives none, and so does kubectl scale.
    if given in ("", "application/octet-stream"):
        return JSON
    return given.partition(";")[0].strip().lower()


def decode(data: bytes, media: str, kind: ResourceType) -> Any:
    """A body as JSON data; StatusError 400 or 415."""
    if media == PROTOBUF:
        try:
            return protobuf_decoder().decode(data, kind.schema)
        except WireError as error:
            raise bad_request(f"unable to decode the {kind.kind} in the body: {error}") from None
    try:
        if media == YAML and data[:1] == b"{":
            # What kubectl sends as YAML is JSON, which takes a fiftieth of the time.
            with contextlib.suppress(strict.DecodeError):
                return strict.load_json(data)
        if media == YAML:
            import yaml

            from podwire.emulator.base.files.yamlloader import (
                TAG_ERRORS,
                FastLoader,
                check_structure,
            )

            try:
                check_structure(data, strict.MAX_VALUES)
                loaded = yaml.load(data, FastLoader)
            except (yaml.YAMLError, RecursionError, *TAG_ERRORS) as error:
                raise bad_request(f"error converting YAML to JSON: {error}") from None
            return strict.load_json(json.dumps(loaded, default=str).encode())
        if media == JSON:
            found = strict.load_json(data)
            return {} if found is None else found  # as in Go
    except strict.DecodeError as error:
        raise bad_request(str(error)) from None
    raise unsupported_media_type(ACCEPTED)


def _nothing(_: Object) -> Sequence[str]:
    return ()


async def read(
    call: Call, options: WriteOptions, workers: WorkerPool, unknown: Unknown = _nothing
) -> Object:
    """Return the object in a request's body; warnings about its fields go to the request."""
    kind, media, data = call.body_type, media_type(call.request), await call.request.read()

    def work() -> Object:
        obj: Object = decode(data, media, kind)
        call.request.warnings += check_object(obj, kind, options.field_validation, unknown)
        return obj

    return await workers.run_if_large(len(data), work)


async def delete_options(request: Request) -> DeleteOptions:
    """Return the validated options of a DELETE: those in its body, or without one in its query."""
    if not (data := await request.read()):
        options = request.decode(DeleteOptions)
        # Unlike in a body, an empty precondition is none.
        uid, version = options.uid or None, options.resource_version or None
        return replace(options, uid=uid, resource_version=version).validated()
    obj = decode(data, media_type(request), _DELETE_OPTIONS)
    if isinstance(obj, dict):
        obj.pop("apiVersion", None)  # the kind exists in every group
    check_object(obj, _DELETE_OPTIONS, "Ignore")
    return DeleteOptions.from_object(obj).validated()


def check_object(obj: Any, kind: ResourceType, mode: str, unknown: Unknown = _nothing) -> list[str]:
    """Check the kind, version and fields of a decoded body in place, and return the warnings.

    ``mode`` is the request's ``fieldValidation``.  Raises StatusError 400 as the real server does.
    """
    if not isinstance(obj, dict):
        raise bad_request(
            f"couldn't get version/kind; json parse error: json: cannot unmarshal "
            f"{'null' if obj is None else strict.json_name(obj)} into Go value of type "
            "struct { APIVersion string; Kind string }"
        )
    version, short = kind.group_version, kind.version
    for key in ("kind", "apiVersion") if kind.strategy.has_schema else ():
        if not obj.get(key):  # only built-in kinds have defaults
            raise bad_request(f"Object '{key}' is missing in the body of a {kind.kind}")
    sent_version, sent_kind = obj.get("apiVersion") or version, obj.get("kind") or kind.kind
    if sent_version != version and (kind.kind, str(sent_version)) not in _SAME_VERSIONS:
        raise bad_request(
            f"the API version in the data ({sent_version}) does not match the expected API "
            f"version ({version})"
        )
    if sent_kind != kind.kind:
        raise bad_request(
            f'{sent_kind} in version "{short}" cannot be handled as a {kind.kind}: converting '
            f"({short}.{sent_kind}) to ({short}.{kind.kind}): unknown conversion"
        )
    obj["kind"], obj["apiVersion"] = kind.kind, version
    return check_fields(obj, kind, mode, unknown)


def check_fields(
    obj: Object, kind: ResourceType, mode: str, unknown: Unknown = _nothing
) -> list[str]:
    """Check fields against the schema; return the warnings.  StatusError 400."""
    prefix = f'{kind.kind} in version "{kind.version}" cannot be handled as a {kind.kind}: '
    dropped: list[str] = []
    is_checked = mode != "Ignore"
    try:
        findings = strict.check(obj, kind.schema, shapes(), strict=is_checked, dropped=dropped)
    except strict.DecodeError as error:
        raise bad_request(prefix + str(error)) from None
    if is_checked:
        findings += [f"unknown field {quote(path)}" for path in unknown(obj)]
    if findings and mode == "Strict":
        raise bad_request(f"{prefix}strict decoding error: {', '.join(findings)}")
    return findings + dropped
