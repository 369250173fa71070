"""Finds what keeps a lesson from running in a browser (pure)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.lesson import Apply, Command
from podwire.apps.learn.prose.commands import commands_in
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.unsupported import UNSUPPORTED
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.tls.support import NO_TLS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.learn.lesson import Lesson

# Scripts can contain objects and objects can contain scripts, so one pattern is for both.  In the
# JSON of a patch, keys and values have quotes.
_TLS: Final = re.compile(
    r"""
    (?i:https)://[^\s"']* | \bsecret\s+tls\b | --rule\S*\s*\S+,tls\b | --tls-[a-z-]+
    | SERVE_TLS_PORT | \bopenssl\b | \bhello-app-tls\b
    | \bssl_certificate\b | \blisten\s[^;\n]*\bssl\b
    | \bkubernetes\.io/tls\b | \btls["']?:(?=\s*(?:$|[\[{]))(?!\s*(?:\[\]|\{\}))
    | \b(?:scheme|protocol)["']?[:=]\s*["']?(?:HTTPS|TLS|GRPCS)\b
    | \bkind["']?:\s*["']?(?:\w+WebhookConfiguration|APIService|CertificateSigningRequest)\b
    """,
    re.VERBOSE | re.MULTILINE,
)
# Comments, and URLs that are only printed, searched for, linked to or redirected to.
_HARMLESS: Final = re.compile(
    r"""
    (?:^|\s)\#.* | \b(?:echo|printf)\s[^;&|`(\n]*(?:$|(?=[;&])) | \bgrep\s[^;&|`(\n]*
    | \b(?:href=|return\s+30\d\s+)["']?https://
    """,
    re.VERBOSE | re.MULTILINE,
)


def check_runs_in_browser(lesson: Lesson) -> None:
    """Raise UsageError with the first place in the lesson that needs more than a browser has."""
    spec = load_spec(lesson.cluster)
    for each in UNSUPPORTED:
        if each.is_set(spec):
            raise UsageError(
                f"cluster.{each.field}: not available in the browser, because {each.reason}; "
                "remove the field"
            )
    for where, text in _texts(lesson):
        if found := _TLS.search(_HARMLESS.sub("", text)):
            raise UsageError(
                f"{where}: {found[0]!r} needs TLS, but {NO_TLS}; use plain HTTP, or run this "
                "lesson with 'podwire learn'"
            )


def _texts(lesson: Lesson) -> Iterator[tuple[str, str]]:
    """Yield the place and text of all that the page runs, or shows for the learner to run."""
    yield "look", lesson.look
    for guided in lesson.steps:
        yield from ((f"{guided.where}.text", each.text) for each in commands_in(guided.text))
        yield from ((check.command.where, check.command.script) for check in guided.checks)
        yield f"{guided.where}.solution", guided.solution
    checks = (check.command for check in lesson.checks)
    for step in (*lesson.setup, *lesson.fault, *checks, *lesson.solution):
        if isinstance(step, Command):
            yield step.where, step.script
        elif isinstance(step, Apply):
            yield step.where, "\n".join(_lines("", list(step.objects)))


def _lines(key: object, value: object) -> Iterator[str]:
    """Yield an object's fields as lines of YAML, without annotations that are links."""
    if isinstance(value, dict | list):
        yield f"{key}:" if value else ""
        items = value.items() if isinstance(value, dict) else (("", each) for each in value)
        for name, each in items:
            if key != "annotations" or not str(each).startswith("https://"):
                yield from _lines(name, each)
    else:
        yield f"{key}: {value}"
