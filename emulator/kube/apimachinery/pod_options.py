"""The options of a pod's log and of connections, with the fields of Kubernetes' types in ``v1``.

The API server decodes them from its client's query with ``query.py``, and passes them to the
kubelet with ``for_kubelet``.  The kubelet has other names for some, which ``from_kubelet`` reads.
``validated`` returns the options in their canonical form, or raises StatusError.

Source: k8s.io/kubernetes pkg/apis/core/validation, pkg/registry/core/pod/strategy.go.
"""

from __future__ import annotations

import datetime
import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, Self

from multidict import MultiDict

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import query
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.status import bad_request, invalid

if TYPE_CHECKING:
    from collections.abc import Iterator

    from multidict import MultiMapping

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

    type Parameters = list[tuple[str, str]]

# Channel numbers are one byte, two for each port, which would allow 127; clients use a few.
MAX_PORTS: Final = 32
_HIGHEST_PORT: Final = 65535
_TIME: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:\d\d)"
# Go's zero time, for which an empty value and "null" stand.
_NO_TIME: Final = "0001-01-01T00:00:00Z"
_KUBELET_NAMES: Final = {"stdin": "input", "stdout": "output", "stderr": "error", "tty": "tty"}


def from_object[T](kind: type[T], members: Object) -> T:
    """Return the options that mutating admission has left; the inverse of ``as_object``."""
    pairs = [
        (name, str(each))
        for name, value in members.items()
        for each in (value if isinstance(value, list) else [value])
        if each is not None
    ]
    return query.decode(kind, MultiDict(pairs))


def _in_utc(text: str) -> str:
    """Return a time of RFC 3339 in whole seconds; raises StatusError 400."""
    if text in ("", "null"):
        return _NO_TIME
    try:
        if not re.fullmatch(_TIME, text, re.ASCII):
            raise ValueError("cannot parse it")
        moment = datetime.datetime.fromisoformat(text).astimezone(datetime.UTC)
    except (ValueError, OverflowError) as error:
        layout = '"2006-01-02T15:04:05Z07:00"'
        raise bad_request(f"parsing time {quote(text)} as {layout}: {error}") from None
    return moment.isoformat(timespec="seconds").replace("+00:00", "Z")


@dataclass(frozen=True, slots=True)
class PodLogOptions:
    """The options of ``pods/log``."""

    container: str = ""
    follow: bool = False
    previous: bool = False
    since_seconds: int | None = None
    since_time: str | None = None
    timestamps: bool = False
    tail_lines: int | None = None
    limit_bytes: int | None = None
    insecure_skip_tls_verify_backend: bool = False
    # Needs the feature gate PodLogsQuerySplitStreams, which is off by default.
    stream: str | None = None

    def validated(self, pod: str) -> Self:
        since_time = None if self.since_time is None else _in_utc(self.since_time)
        if problems := list(self._problems()):
            raise invalid("PodLogOptions", "", pod, problems)
        return replace(self, since_time=since_time)

    def _problems(self) -> Iterator[FieldError]:
        if self.tail_lines is not None and self.tail_lines < 0:
            yield fe.invalid("tailLines", self.tail_lines, "must be greater than or equal to 0")
        if self.limit_bytes is not None and self.limit_bytes < 1:
            yield fe.invalid("limitBytes", self.limit_bytes, "must be greater than 0")
        if self.since_seconds is not None:
            if self.since_time is not None:
                text = "at most one of `sinceTime` or `sinceSeconds` may be specified"
                yield fe.forbidden("[]", text)
            elif self.since_seconds < 1:
                yield fe.invalid("sinceSeconds", self.since_seconds, "must be greater than 0")
        if self.stream is not None:
            yield fe.forbidden("stream", "may not be specified")

    def for_kubelet(self) -> Parameters:
        sent = query.members(replace(self, container="", insecure_skip_tls_verify_backend=False))
        return [(name, "true" if value is True else str(value)) for name, value in sent.items()]

    def max_age_s(self, now: float) -> float:
        """Return the age of the oldest line that is shown, or 0 for any age."""
        age = self.since_seconds or 0.0
        if self.since_time is not None:
            age = now - datetime.datetime.fromisoformat(self.since_time).timestamp() or 1e-6
        return age if age < now else 0.0


@dataclass(frozen=True, slots=True)
class PodAttachOptions:
    """The options of ``pods/attach``."""

    stdin: bool = False
    stdout: bool = False
    stderr: bool = False
    tty: bool = False
    container: str = ""

    @classmethod
    def from_kubelet(cls, parameters: MultiMapping[str]) -> Self:
        stdin, stdout, stderr, tty = (parameters.get(n) == "1" for n in _KUBELET_NAMES.values())
        return cls(stdin, stdout, stderr, tty)

    def validated(self) -> Self:
        # A terminal has no separate stream for errors.
        if not (self.stdin or self.stdout or (self.stderr and not self.tty)):
            raise bad_request("you must specify at least 1 of stdin, stdout, stderr")
        return self

    def for_kubelet(self) -> Parameters:
        return [(name, "1") for field, name in _KUBELET_NAMES.items() if getattr(self, field)]

    def as_object(self) -> Object:
        """Return the members that admission sees."""
        return query.members(self)


@dataclass(frozen=True, slots=True)
class PodExecOptions(PodAttachOptions):
    """The options of ``pods/exec``."""

    command: tuple[str, ...] = ()

    @classmethod
    def from_kubelet(cls, parameters: MultiMapping[str]) -> Self:
        command = tuple(parameters.getall("command", ()))
        return replace(super().from_kubelet(parameters), command=command)

    def validated(self) -> Self:
        if not self.command:
            raise bad_request("you must specify at least 1 command for the container")
        return super().validated()

    def for_kubelet(self) -> Parameters:
        return [*(("command", word) for word in self.command), *super().for_kubelet()]

    def as_object(self) -> Object:
        return {"command": None, **super().as_object()}


@dataclass(frozen=True, slots=True)
class PodPortForwardOptions:
    """The options of ``pods/portforward``.  A client of SPDY names its ports later instead."""

    # Each is a list of numbers, separated by commas.
    ports: tuple[str, ...] = ()

    @classmethod
    def from_kubelet(cls, parameters: MultiMapping[str]) -> Self:
        return cls(tuple(parameters.getall("port", ())))

    @property
    def numbers(self) -> list[int]:
        """The ports; raises StatusError 400."""
        return [_port(word) for value in self.ports for word in value.split(",")]

    def validated(self) -> Self:
        numbers = self.numbers
        if not 0 < len(numbers) <= MAX_PORTS:
            raise bad_request(f'query parameter "port" is required 1 to {MAX_PORTS} times')
        if 0 in numbers:
            raise bad_request('port "0" must be > 0')
        return self

    def for_kubelet(self) -> Parameters:
        return [("port", ",".join(map(str, self.numbers)))]

    def as_object(self) -> Object:
        """Return the members that admission sees; raises StatusError 400."""
        return {"ports": self.numbers} if self.ports else {}


def _port(word: str) -> int:
    problem = "invalid syntax"
    if word.isascii() and word.isdigit():
        # One digit more than the highest port has is enough to exceed it.
        if (number := int(word.lstrip("0")[:6] or 0)) <= _HIGHEST_PORT:
            return number
        problem = "value out of range"
    text = f"cannot convert to []int32: strconv.ParseUint: parsing {quote(word)}: {problem}"
    raise bad_request(text)


@dataclass(frozen=True, slots=True)
class ProxyOptions:
    """The options of ``proxy`` of a pod, Service or node.  The query belongs to the target."""

    # What follows "proxy" in the URL's path.
    path: str = ""

    def as_object(self) -> Object:
        """Return the members that admission sees."""
        return query.members(self)
