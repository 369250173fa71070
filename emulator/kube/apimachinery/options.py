"""The options of requests for objects, with the fields of Kubernetes' types in ``meta.k8s.io/v1``.

``query.py`` decodes them.  ``validated`` returns its object, or raises StatusError.

Source: k8s.io/apimachinery pkg/apis/meta/v1/validation and meta/internalversion/validation.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, NamedTuple, Self

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import query
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.status import bad_request, invalid

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

GROUP: Final = "meta.k8s.io"
MAX_MANAGER_BYTES: Final = 128
# A revision is an unsigned 64-bit number.
_MAX_REVISION_DIGITS: Final = 20
_EXACT: Final = "Exact"
_NOT_OLDER: Final = "NotOlderThan"
_MATCH: Final = "resourceVersionMatch"
_POLICIES: Final = ("Foreground", "Background", "Orphan")


def _reject(options: object, problems: Iterable[FieldError]) -> None:
    if found := list(problems):
        raise invalid(type(options).__name__, GROUP, "", found)


def parse_revision(text: str) -> int:
    """Return a ``resourceVersion`` as a number, 0 for none; raises StatusError 400."""
    if text and not (text.isascii() and text.isdigit() and len(text) <= _MAX_REVISION_DIGITS):
        shown = quote(text)
        raise bad_request(
            f"Invalid value: {shown}: strconv.ParseUint: parsing {shown}: invalid syntax"
        )
    return int(text or 0)


class GetOptions(NamedTuple):
    """The options of a request for one object."""

    # The object may not be older than this.
    resource_version: str = ""
    export: bool = False

    def validated(self) -> Self:
        if self.export:
            raise bad_request(
                "the export parameter, deprecated since v1.14, is no longer supported"
            )
        return self

    @property
    def revision(self) -> int:
        return parse_revision(self.resource_version)


class ListOptions(NamedTuple):
    """The options of a list, a watch, and the list whose objects a request deletes."""

    label_selector: str = ""
    field_selector: str = ""
    watch: bool = False
    allow_watch_bookmarks: bool = False
    resource_version: str = ""
    resource_version_match: str = ""
    timeout_seconds: int = 0
    limit: int = 0
    continue_: str = ""
    send_initial_events: bool | None = None

    def validated(self) -> Self:
        _reject(self, self._watch_problems() if self.watch else self._list_problems())
        if self.continue_ and not self.watch and self.resource_version not in ("", "0"):
            raise bad_request("specifying resource version is not allowed when using continue")
        return self

    def _list_problems(self) -> Iterator[FieldError]:
        if match := self.resource_version_match:
            if not self.resource_version:
                text = f"{_MATCH} is forbidden unless resourceVersion is provided"
                yield fe.forbidden(_MATCH, text)
            if self.continue_:
                yield fe.forbidden(_MATCH, f"{_MATCH} is forbidden when continue is provided")
            yield from fe.one_of(_MATCH, match, (_EXACT, _NOT_OLDER, ""))
            if match == _EXACT and self.resource_version == "0":
                yield fe.forbidden(_MATCH, f'{_MATCH} "exact" is forbidden for resourceVersion "0"')
        if self.send_initial_events is not None:
            yield fe.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")

    def _watch_problems(self) -> Iterator[FieldError]:
        match = self.resource_version_match
        if not match and self.send_initial_events is None and self.resource_version in ("", "0"):
            # These are the defaults of a watch that begins with the existing objects.
            defaults = self._replace(resource_version_match=_NOT_OLDER, send_initial_events=True)
            yield from defaults._watch_problems()
        if self.send_initial_events is not None and match != _NOT_OLDER:
            text = f"sendInitialEvents requires setting {_MATCH} to {_NOT_OLDER}"
            yield fe.forbidden(_MATCH, text)
        if match:
            if self.send_initial_events is None:
                text = f"{_MATCH} is forbidden for watch unless sendInitialEvents is provided"
                yield fe.forbidden(_MATCH, text)
            yield from fe.one_of(_MATCH, match, (_NOT_OLDER,))
            if self.continue_:
                yield fe.forbidden(_MATCH, f"{_MATCH} is forbidden when continue is provided")

    @property
    def revision(self) -> int:
        return parse_revision(self.resource_version)

    @property
    def is_exact(self) -> bool:
        """Whether a list shows ``revision`` itself, which is the default of a list with pages."""
        if self.resource_version_match:
            return self.resource_version_match == _EXACT
        return self.limit > 0 and self.revision > 0

    @property
    def page_size(self) -> int:
        """The limit of a page, 0 for none; a list that accepts any version has no pages."""
        return 0 if self.resource_version == "0" else max(self.limit, 0)

    @property
    def wants_initial_events(self) -> bool:
        """Whether a watch begins with the existing objects."""
        return not self.revision if self.send_initial_events is None else self.send_initial_events


@dataclass(frozen=True, slots=True)
class Options:
    """What all requests that change objects have."""

    dry_run: tuple[str, ...] = ()

    def validated(self) -> Self:
        _reject(self, self._problems())
        return self

    def _problems(self) -> Iterator[FieldError]:
        if any(stage != "All" for stage in self.dry_run):
            yield fe.not_supported("dryRun", fe.as_json(self.dry_run), ("All",))

    def as_object(self) -> Object:
        """Return the options as admission sees them."""
        return {"kind": type(self).__name__, "apiVersion": f"{GROUP}/v1", **query.members(self)}


@dataclass(frozen=True, slots=True)
class WriteOptions(Options):
    """The options of a request whose body has fields of an object."""

    field_manager: str = ""
    # What to do about unknown and duplicate fields; the default is "Warn".
    field_validation: str = ""

    def _problems(self) -> Iterator[FieldError]:
        if len(self.field_manager.encode(errors="replace")) > MAX_MANAGER_BYTES:
            yield fe.too_long("fieldManager", MAX_MANAGER_BYTES)
        for place, char in enumerate(self.field_manager):
            if not char.isprintable():
                text = f"invalid character U+{ord(char):04X} (at position {place})"
                yield fe.invalid("fieldManager", self.field_manager, text)
                break
        yield from super()._problems()
        modes = ("", "Ignore", "Strict", "Warn")
        yield from fe.one_of("fieldValidation", self.field_validation, modes)

    def converted[T: WriteOptions](self, kind: type[T]) -> T:
        """Return the options of the write that a request turns out to be."""
        return kind(self.dry_run, self.field_manager, self.field_validation)


class CreateOptions(WriteOptions):
    """The options of a POST."""


class UpdateOptions(WriteOptions):
    """The options of a PUT."""


@dataclass(frozen=True, slots=True)
class PatchOptions(WriteOptions):
    """The options of a PATCH."""

    # Whether an apply takes the fields of other managers.
    force: bool | None = None

    def validated_for(self, *, is_apply: bool) -> Self:
        """Like ``validated``, for a server-side apply or for another type of patch."""
        problems = []
        if is_apply and not self.field_manager:
            problems.append(fe.required("fieldManager", "is required for apply patch"))
        if not is_apply and self.force is not None:
            problems.append(fe.forbidden("force", "may not be specified for non-apply patch"))
        _reject(self, (*problems, *self._problems()))
        return self


@dataclass(frozen=True, slots=True)
class DeleteOptions(Options):
    """The options of a DELETE or an eviction."""

    grace_period_seconds: int | None = None
    propagation_policy: str | None = None
    orphan_dependents: bool | None = None
    # The preconditions.
    uid: str | None = None
    resource_version: str | None = None

    @classmethod
    def from_object(cls, obj: Object) -> Self:
        """Return the options in a body whose fields have the right types."""
        preconditions = obj.get("preconditions") or {}
        return cls(
            tuple(obj.get("dryRun") or ()),
            obj.get("gracePeriodSeconds"),
            obj.get("propagationPolicy"),
            obj.get("orphanDependents"),
            preconditions.get("uid"),
            preconditions.get("resourceVersion"),
        )

    def _problems(self) -> Iterator[FieldError]:
        if (policy := self.propagation_policy) is not None:
            if self.orphan_dependents is not None:
                text = "orphanDependents and deletionPropagation cannot be both set"
                yield fe.invalid("propagationPolicy", policy, text)
            if policy not in _POLICIES:
                yield fe.not_supported("propagationPolicy", policy, (*_POLICIES, "nil"))
        yield from super()._problems()

    @property
    def policy(self) -> str:
        """The propagation policy in either spelling; "" leaves it to the object and its kind."""
        if self.orphan_dependents is not None:
            return "Orphan" if self.orphan_dependents else "Background"
        return self.propagation_policy or ""

    def as_object(self) -> Object:
        obj = super().as_object()
        preconditions = {key: obj.pop(key) for key in ("uid", "resourceVersion") if key in obj}
        return obj | {"preconditions": preconditions} if preconditions else obj

    def of_version(self, resource_version: str | None) -> Self:
        """Return the same options with another precondition on the version."""
        return replace(self, resource_version=resource_version)
