"""Directives whose arguments nginx rejects, and its error messages.

Each line of ``refusals.txt`` has a context, a directive, and after ``→`` nginx's message, or
``ok``.  ``python -m tests.support.programs.nginx_rejections`` regenerates the messages from the
installed nginx.
"""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.syntax import ConfigError
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.paths import ROOT
from tests.support.programs.nginx_answers import NGINX

RECORDED: Final = ROOT / "tests/unit/emulator/userland/nginx/refusals.txt"
_HERE: Final = " in nginx.conf:"
_OUTSIDE: Final = {"main": "", "events": "events {\n", "http": "events { } http {\n"}
_OUTSIDE["server"] = _OUTSIDE["http"] + "server {\n"
_OUTSIDE["location"] = _OUTSIDE["server"] + "location / {\n"
_OUTSIDE["upstream"] = _OUTSIDE["http"] + "upstream u { server 127.0.0.1:1;\n"


class Case(NamedTuple):
    """One line of the file."""

    context: str
    directive: str
    words: str

    def __str__(self) -> str:
        return f"{self.context} {self.directive} → {self.words}"

    @property
    def configuration(self) -> str:
        """A whole configuration whose only fault can be this directive."""
        before = _OUTSIDE[self.context]
        after = "}" * (before.count("{") - before.count("}"))
        events = "" if "events" in before else "events { }\n"
        return f"{before}{self.directive}\n{after}\n{events}"


def cases() -> list[Case]:
    """What the file has."""
    found = []
    for line in RECORDED.read_text().splitlines():
        asked, _, words = line.partition(" → ")
        context, _, directive = asked.partition(" ")
        found.append(Case(context, directive, words))
    return found


def own_words(case: Case) -> str:
    """Return the message of the emulated nginx."""
    path = "/etc/nginx/nginx.conf"
    files = MemoryFiles(lambda: 0.0, files={path: (case.configuration.encode(), 0.0)})
    try:
        load(files, path, Pattern, prefix="/etc/nginx", extra="", warn=lambda _: None)
    except ConfigError as error:
        return str(error).partition(f" in {path}:")[0]
    return "ok"


def real_words(case: Case) -> str:
    """Return the message of the installed nginx; it opens no socket and resolves no name."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "nginx.conf"
        file.write_text(case.configuration)
        done = subprocess.run(
            [NGINX, "-t", "-q", "-p", folder, "-c", file, "-e", "stderr"],
            capture_output=True,
            text=True,
            check=False,
        )
    found = [line for line in done.stderr.splitlines() if "[emerg]" in line]
    if not found:
        return "ok"
    return found[0].partition("[emerg] ")[2].partition(": ")[2].partition(f" in {file}:")[0]


if __name__ == "__main__":
    anew = [case._replace(words=real_words(case)) for case in cases()]
    RECORDED.write_text("".join(f"{case}\n" for case in anew))
