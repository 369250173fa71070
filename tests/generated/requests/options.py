"""The fields of Kubernetes' option types, their spellings, and the headers of a request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from tests.generated.requests.model import JSON, PATCH_TYPES, Edit

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.generated.requests.dice import Dice
    from tests.generated.requests.kinds import Kind
    from tests.generated.requests.model import Pairs


class Option(NamedTuple):
    """A field, how often it is set, and its usual and its odd values."""

    name: str
    probability: float
    usual: Sequence[object]
    odd: Sequence[object] = ()


TRUE: Final = ("true", "true", "True", "1")
ODD_TRUE: Final = ("TRUE", "", "yes", "no", "t", "f", "00")
_FALSE: Final = ("false", "False", "0", "FALSE")
_ODD_NUMBERS: Final = ("", "x", "1.5", "-1", "+1", "99999999999999999999")
_POLICIES: Final = ("Orphan", "Background", "Foreground")
OTHER_UID: Final = "00000000-0000-0000-0000-000000000000"


def _flag(name: str, probability: float) -> Option:
    return Option(name, probability, (*TRUE, *TRUE, *_FALSE), ODD_TRUE)


_DRY_RUN: Final = Option("dryRun", 0.15, ("All",), ("", "all", "true", "All,All"))
_ANY: Final = (
    _flag("pretty", 0.03),
    Option("timeout", 0.03, ("60s", "1m"), ("", "x", "60")),
    Option("unknown", 0.02, ("1",)),
)
_TABLE: Final = Option("includeObject", 0.1, ("None", "Metadata", "Object"), ("", "object", "x"))
_VERSION: Final = Option("resourceVersion", 0.25, ("0", "$VERSION", "$STALE"), ("", "x", "-1"))
_MATCH: Final = Option("resourceVersionMatch", 0.08, ("NotOlderThan", "Exact"), ("", "exact"))
# Every valid selector matches the target, whose last change ends a watch.
_LABELS: Final = Option(
    "labelSelector",
    0.3,
    ("tier=front", "tier!=back", "tier in (front,side)", "tier", "!other", "tier==front,!other"),
    ("", "tier in front", "=", "tier=a b", " tier = front "),
)
_TIMEOUT: Final = Option("timeoutSeconds", 0.1, ("60", "0"), ("", "x", "1.5"))
_PAGES: Final = (
    Option("limit", 0.3, ("1", "2", "3", "500", "0"), _ODD_NUMBERS),
    Option("continue", 0.1, ("$CONTINUE",), ("", "x", "e30")),
)
WRITE: Final = (
    _DRY_RUN,
    Option("fieldManager", 0.4, ("writer", "creator", "other"), ("", "m" * 129, "a\tb", "a b")),
    Option("fieldValidation", 0.25, ("Strict", "Warn", "Ignore"), ("", "strict", "true")),
)
PATCH: Final = (*WRITE, _flag("force", 0.04))
APPLY: Final = (_DRY_RUN, WRITE[1]._replace(probability=0.97), WRITE[2], _flag("force", 0.55))
GET: Final = (_VERSION, _TABLE, _flag("watch", 0.08))
DELETE: Final = (
    _DRY_RUN,
    Option("gracePeriodSeconds", 0.25, ("0", "1", "20", "100"), _ODD_NUMBERS),
    Option("propagationPolicy", 0.25, _POLICIES, ("", "orphan", "x")),
    _flag("orphanDependents", 0.15),
    _flag("ignoreStoreReadErrorWithClusterBreakingPotential", 0.03),
    Option("uid", 0.03, ("$UID", OTHER_UID)),
)
DELETE_BODY: Final = (
    Option("dryRun", 0.15, (["All"], []), (["x"], "All", None)),
    Option("gracePeriodSeconds", 0.3, (0, 1, 20, 100), (-1, "1", 1.5, None, True)),
    Option("propagationPolicy", 0.3, _POLICIES, ("", "orphan", 1, None)),
    Option("orphanDependents", 0.15, (True, True, False), ("true", 1, None)),
    Option("preconditions.uid", 0.15, ("$UID",), (OTHER_UID, OTHER_UID, "", 1)),
    Option("preconditions.resourceVersion", 0.15, ("$VERSION",), ("$STALE", "$STALE", "", "x")),
    Option("ignoreStoreReadErrorWithClusterBreakingPotential", 0.03, (False, True)),
    Option("kind", 0.4, ("DeleteOptions",), ("Pod", "")),
    Option("apiVersion", 0.3, ("v1", "meta.k8s.io/v1"), ("apps/v1", "x/v9")),
    Option("unknown", 0.03, (1,)),
)
_CONTAINER: Final = Option("container", 0.4, ("main",), ("", "other"))
LOG: Final = (
    _CONTAINER,
    *(_flag(name, 0.2) for name in ("follow", "previous", "timestamps")),
    _flag("insecureSkipTLSVerifyBackend", 0.05),
    *(
        Option(name, 0.25, ("1", "10"), ("0", *_ODD_NUMBERS))
        for name in ("sinceSeconds", "tailLines", "limitBytes")
    ),
    Option("sinceTime", 0.2, ("2020-01-01T00:00:00Z",), ("", "x", "2020-01-01")),
    Option("stream", 0.1, ("All",), ("Stdout", "x", "")),
)
EXEC: Final = (
    _CONTAINER,
    Option("command", 0.9, ("ls", "sh"), ("",)),
    *(_flag(name, 0.5) for name in ("stdin", "stdout", "stderr", "tty")),
)


def listing(kind: Kind) -> tuple[Option, ...]:
    """Return the options of a list, apart from ``watch``."""
    fields = (f"metadata.name={kind.name_of('a')}", f"metadata.name!={kind.name_of('b')}")
    odd = ("", "spec.unknown=1", "metadata.name", "metadata.name in (a)")
    return (
        _LABELS,
        Option("fieldSelector", 0.3, (*fields, *kind.selectors, *kind.selectors), odd),
        _VERSION,
        _MATCH,
        _TIMEOUT,
        _TABLE,
        *_PAGES,
        _flag("allowWatchBookmarks", 0.1),
        _flag("sendInitialEvents", 0.03),
    )


def not_watching(dice: Dice) -> Pairs:
    """Return what some clients add to a list."""
    return (("watch", dice.choice(_FALSE)),) if dice.chance(0.15) else ()


def initial_events(dice: Dice) -> Pairs:
    """Return the options that only together ask for the initial events of a watch, or for none."""
    return (
        ("sendInitialEvents", dice.choice((*TRUE, *_FALSE))),
        ("resourceVersionMatch", "NotOlderThan"),
        ("allowWatchBookmarks", dice.choice((*TRUE, *_FALSE))),
    )


def _value(dice: Dice, option: Option) -> object:
    return dice.choice(option.odd if option.odd and dice.slips(0.25) else option.usual)


def query(dice: Dice, options: Sequence[Option]) -> Pairs:
    """Draw a query."""
    return tuple(
        (option.name, str(_value(dice, option)))
        for option in (*options, *_ANY)
        if dice.chance(option.probability)
        for _ in range(2 if dice.slips(0.08) else 1)
    )


def edits(dice: Dice, options: Sequence[Option], prefix: str = "") -> tuple[Edit, ...]:
    """Draw the fields of a body."""
    chosen = (option for option in options if dice.chance(option.probability))
    return tuple(Edit(prefix + option.name, _value(dice, option)) for option in chosen)


_AS: Final = "application/json;as={};g=meta.k8s.io;v=v1"
_HEADERS: Final = (
    Option(
        "Accept",
        0.2,
        (
            "*/*",
            "",
            "application/yaml",
            f"{_AS.format('Table')},{JSON}",
            _AS.format("Table"),
            f"{_AS.format('PartialObjectMetadata')},{JSON}",
            f"{_AS.format('PartialObjectMetadataList')},{JSON}",
            f"application/vnd.kubernetes.protobuf,{JSON}",
        ),
        ("text/html", "application/*", f"text/html,{JSON};q=0.5", _AS.format("Other"), "junk"),
    ),
    Option(
        "User-Agent",
        0.3,
        ("OpenAPI-Generator/34.1.0/python", "python-httpx/0.28", "kopf/1.45", "creator/2", "a b"),
        ("", "/1", "u" * 200),
    ),
)
_ODD_TYPES: Final = ("", "text/plain", "application/yaml", JSON, *PATCH_TYPES.values(), "junk")


def headers(dice: Dice, content_type: str) -> Pairs:
    """Draw the headers that differ from the defaults."""
    chosen = [(name, str(value)) for name, value in edits(dice, _HEADERS)]
    if dice.slips(0.06):
        chosen.append(("Content-Type", dice.choice(_ODD_TYPES)))
    elif dice.chance(0.04):
        chosen.append(("Content-Type", f"{content_type}; charset=utf-8"))
    return tuple(chosen)
