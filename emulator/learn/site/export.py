"""Writes the static site of ``podwire learn export``."""

from __future__ import annotations

import functools
import json
import re
import shutil
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.apiserver.dashboard import files as dashboard
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.learn import catalog, text
from podwire.emulator.learn.lesson import parse_and_warn
from podwire.emulator.learn.site import bundle, npm
from podwire.emulator.learn.site.directory import exported_files, install
from podwire.emulator.learn.site.limitations import check_runs_in_browser

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

APP: Final = Path(__file__).parent / "app"
# Some servers do not know the media type of .mjs files.
TERMINAL_FILES: Final = {
    "xterm.js": ("@xterm/xterm", "lib/xterm.mjs"),
    "xterm.css": ("@xterm/xterm", "css/xterm.css"),
    "xterm-LICENSE.txt": ("@xterm/xterm", "LICENSE"),
    "addon-fit.js": ("@xterm/addon-fit", "lib/addon-fit.mjs"),
    "addon-fit-LICENSE.txt": ("@xterm/addon-fit", "LICENSE"),
}


def export(directory: Path, lesson_files: Sequence[str], report: Callable[[str], None]) -> int:
    """Write the site, and return the number of its lessons; raises PodwireError."""
    try:
        exported_files(directory)
        lessons = _lessons(lesson_files)
        with tempfile.TemporaryDirectory(prefix="podwire-export-") as temporary:
            site = Path(temporary)
            _write_page(site)
            contents = {"lessons": lessons, "networks": networks.NAMES}
            (site / "lessons.json").write_text(json.dumps(contents))
            bundle.write_runtime(site, report)
            install(site, directory)
    except OSError as error:
        raise PodwireError(f"cannot export to {directory}: {error}") from None
    return len(lessons)


def _lessons(files: Sequence[str]) -> list[dict[str, object]]:
    """Return the entries of lessons.json: the given files, then the built-in lessons."""
    owners = dict.fromkeys(catalog.NAMES, "a built-in lesson") | {"playground": "the playground"}
    entries = []
    for file in files:
        if file in catalog.NAMES:
            raise UsageError(f"{file}: every export has the built-in lessons; pass only files")
        source = read_text_file(file)
        name = re.sub(r"\W+", "-", Path(file).stem.lower()).strip("-")
        if not name:
            raise UsageError(f"{file}: a lesson is named after its file, so that needs a letter")
        if name in owners:
            raise UsageError(
                f"{file}: the name {name!r} is already used by {owners[name]}; rename the file"
            )
        owners[name] = file
        entries.append(_entry(name, source, file))
    return entries + [_entry(name, catalog.read_source(name), name) for name in catalog.NAMES]


def _entry(name: str, source: str, file: str) -> dict[str, object]:
    lesson = parse_and_warn(source, file)
    if (network := load_spec(lesson.cluster).network.name) not in networks.NAMES:
        raise UsageError(
            f"{file}: cluster.network: {network} comes from another package, which the page does "
            f"not have; use one of {', '.join(networks.NAMES)}"
        )
    try:
        check_runs_in_browser(lesson)
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
    texts = ("title", "scenario", "concept", "question", "look", "hints", "explanation")
    return {
        "name": name,
        "source": source,
        **{each: getattr(lesson, each) for each in texts},
        "goals": [check.goal for check in lesson.checks],
        "solution": [text.solution(replace(lesson, solution=(s,)), "") for s in lesson.solution],
    }


def _write_page(site: Path) -> None:
    """Copy the dashboard to map/, then the page, whose map/ replaces its start and transport."""
    targets = dict.fromkeys(dashboard.FOLDERS, site / "map") | {APP: site}
    sources = {
        target / path.relative_to(folder): path
        for folder, target in targets.items()
        for path in folder.rglob("*")
        if path.suffix in dashboard.MEDIA_TYPES
    }
    fetch_once = functools.cache(npm.fetch)
    for name, (package, file) in TERMINAL_FILES.items():
        sources[site / "xterm" / name] = fetch_once(package) / file
    for target, source in sources.items():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)
