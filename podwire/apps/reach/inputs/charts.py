"""Recognizes Helm charts, as directories and as archives."""

from __future__ import annotations

import re
import zlib
from dataclasses import dataclass
from fnmatch import fnmatch
from typing import TYPE_CHECKING, Any, Final

from podwire.apps.reach.inputs import files
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from pathlib import Path

FILE_NAME: Final = "Chart.yaml"
_ARCHIVES: Final = (".tgz", ".tar.gz")
# How much of an unpacked archive is searched for Chart.yaml, which Helm puts first.
MAX_SEARCHED_BYTES: Final = 16 << 20
_MAX_RELEASE_LENGTH: Final = 53
_LOCAL: Final = "file://"


@dataclass(frozen=True)
class Chart:
    """A chart's directory or archive, and the fields of its Chart.yaml."""

    path: Path
    fields: dict[str, Any]

    @property
    def release(self) -> str:
        """The release name: the chart's own, which is the same in each copy of the chart."""
        name = re.sub("[^a-z0-9]+", "-", str(self.fields.get("name") or "").lower())
        return name[:_MAX_RELEASE_LENGTH].strip("-") or "release"

    @property
    def is_library(self) -> bool:
        """Whether it only provides definitions to other charts."""
        return self.fields.get("type") == "library"

    @property
    def local_dependencies(self) -> list[Path]:
        """The real directories of the charts that it includes from elsewhere on the disk."""
        directories = []
        for dependency in items(self.fields, "dependencies"):
            repository = str(dig(dependency, "repository"))
            if repository.startswith(_LOCAL):
                directories.append(files.real(self.path / repository.removeprefix(_LOCAL)))
        return directories

    @property
    def has_dependencies(self) -> bool:
        """Whether it includes other charts."""
        has_requirements = (self.path / "requirements.yaml").is_file()
        has_subcharts = any(self.path.glob("charts/[!._]*"))
        return bool(self.fields.get("dependencies")) or has_requirements or has_subcharts

    def templates(self) -> list[Path]:
        """Return the files from which Helm creates objects, unless it may ignore them."""
        ignored = self._ignored_patterns()
        templates = []
        for path in sorted([*self.path.glob("templates/**/*"), *self.path.glob("crds/**/*")]):
            if not path.is_file() or path.name.startswith(("_", ".")) or path.name == "NOTES.txt":
                continue
            relative = path.relative_to(self.path)
            names = [*relative.parts, str(relative), *map(str, relative.parents[:-1])]
            if not any(fnmatch(name, pattern) for name in names for pattern in ignored):
                templates.append(path)
        return templates

    def _ignored_patterns(self) -> list[str]:
        file = self.path / ".helmignore"
        if not file.is_file():
            return []
        lines = files.read_file(file, is_named=True).text.splitlines()
        return [line.strip().strip("/") for line in lines]


def load(file: Path) -> Chart | None:
    """Return the chart of a Chart.yaml or an archive, or None for any other file."""
    if file.name.endswith(_ARCHIVES) and file.is_file():
        return _archive(file)
    if file.name != FILE_NAME or not file.is_file():
        return None
    chart = Chart(file.parent, _fields(files.read_file(file, is_named=True).text))
    if chart.has_dependencies or (chart.path / "templates").is_dir():
        return chart
    return None


def _archive(file: Path) -> Chart | None:
    """Return the chart in an archive; nothing is unpacked to the disk."""
    import tarfile

    try:
        with tarfile.open(file, "r|gz") as archive:
            for member in archive:
                if member.offset_data + member.size > MAX_SEARCHED_BYTES:
                    break
                is_top = member.name.removeprefix("./").partition("/")[2] == FILE_NAME
                if is_top and member.isfile() and (content := archive.extractfile(member)):
                    return Chart(file, _fields(content.read().decode(errors="replace")))
    except tarfile.TarError, zlib.error, EOFError, OSError:
        return None
    return None


def _fields(text: str) -> dict[str, Any]:
    """Return the fields of a Chart.yaml; it is left to Helm to report an invalid one."""
    try:
        documents = load_yaml(text, repeated_keys=True)
    except UsageError:
        return {}
    return documents[0] if documents and isinstance(documents[0], dict) else {}
