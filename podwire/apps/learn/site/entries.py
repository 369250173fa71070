"""Converts lessons to the entries of a site's lessons.json."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from podwire.agents import networks
from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse_and_warn
from podwire.apps.learn.prose.commands import split
from podwire.apps.learn.prose.elements import Element, elements, summary
from podwire.apps.learn.site.limitations import check_runs_in_browser
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.learn.lesson import Lesson

MAX_IMAGE_BYTES: Final = 5_000_000


class Entries:
    """The lessons of a site, and the images in their texts."""

    def __init__(self, chosen: Sequence[str], *, only: bool) -> None:
        """Read the chosen lessons and, without ``only``, the built-in ones; raises UsageError."""
        self.lessons: list[dict[str, object]] = []
        # The content of each file by its path in the site.
        self.images: dict[str, bytes] = {}
        added = () if only else catalog.BUILT_IN
        owners = dict.fromkeys(added, "a built-in lesson") | {"playground": "the playground"}
        for file in chosen:
            if file in added:
                raise UsageError(
                    f"{file}: without --only, every export has the built-in lessons; pass only "
                    "files, or add --only"
                )
            source = catalog.read_source(file) if only else read_text_file(file)
            name = catalog.name_of_file(file)
            if not name:
                raise UsageError(
                    f"{file}: a lesson is named after its file, so that needs a letter"
                )
            if name in owners:
                advice = "name each lesson once" if owners[name] == file else "rename the file"
                raise UsageError(
                    f"{file}: the name {name!r} is already used by {owners[name]}; {advice}"
                )
            owners[name] = file
            self._add(name, source, file)
        for name in added:
            self._add(name, catalog.read_source(name), name)

    def _add(self, name: str, source: str, file: str) -> None:
        lesson = parse_and_warn(source, file)
        try:
            if (network := load_spec(lesson.cluster).network.name) not in networks.NAMES:
                raise UsageError(
                    f"cluster.network: {network} comes from another package, which the page does "
                    f"not have; use one of {', '.join(networks.NAMES)}"
                )
            check_runs_in_browser(lesson)
            self.lessons.append({"name": name, "source": source, **self._texts(lesson, file)})
        except UsageError as error:
            raise UsageError(f"{file}: {error}") from None

    def _texts(self, lesson: Lesson, file: str) -> dict[str, object]:
        def prose(markdown: str) -> list[Element]:
            return elements(markdown, lambda url: self._add_image(url, Path(file).parent))

        shared: dict[str, object] = {
            "title": lesson.title,
            "summary": summary(lesson.scenario),
            "scenario": prose(lesson.scenario),
            "concept": prose(lesson.concept),
            "explanation": prose(lesson.explanation),
        }
        if lesson.steps:
            steps = [
                {
                    "title": step.title,
                    "text": prose(step.text),
                    "goals": [check.goal for check in step.checks],
                    "hints": [prose(hint) for hint in step.hints],
                    "solution": text.step_solution(step, ""),
                }
                for step in lesson.steps
            ]
            return shared | {"steps": steps}
        return shared | {
            "question": prose(lesson.question),
            "look": split(lesson.look),
            "goals": [check.goal for check in lesson.checks],
            "hints": [prose(hint) for hint in lesson.hints],
            "solution": [text.command_line(step, "") for step in lesson.solution],
        }

    def _add_image(self, url: str, directory: Path) -> str:
        """Read an image, and return its URL in the site."""
        name = unquote(url)
        try:
            path = (directory / name).resolve()
            if not path.is_relative_to(directory.resolve()):
                raise UsageError(f"image {name!r}: outside the lesson's directory; move it there")
            if not path.is_file():
                raise UsageError(f"image {name!r}: no such file; the path starts at the lesson")
            if path.stat().st_size > MAX_IMAGE_BYTES:
                raise UsageError(f"image {name!r}: larger than {MAX_IMAGE_BYTES / 1e6:g} MB")
            data = path.read_bytes()
        except (OSError, ValueError) as error:
            raise UsageError(f"image {name!r}: {error}") from None
        target = f"images/{hashlib.sha256(data).hexdigest()[:16]}{Path(name).suffix.lower()}"
        self.images[target] = data
        return target
