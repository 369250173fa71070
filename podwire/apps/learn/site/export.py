"""Writes the static site of ``podwire learn export``."""

from __future__ import annotations

import functools
import json
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.apiserver.dashboard import files as dashboard
from podwire.apps.learn.site import bundle, npm
from podwire.apps.learn.site.directory import exported_files, install
from podwire.apps.learn.site.entries import Entries
from podwire.emulator.base.errors import PodwireError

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


def export(
    directory: Path, lessons: Sequence[str], report: Callable[[str], None], *, only: bool = False
) -> int:
    """Write the site, and return the number of its lessons; raises PodwireError.

    With ``only``, it has no other ``lessons`` than these, which may include built-in ones.
    """
    try:
        exported_files(directory)
        entries = Entries(lessons, only=only)
        with tempfile.TemporaryDirectory(prefix="podwire-export-") as temporary:
            site = Path(temporary)
            _write_page(site)
            for name, data in entries.images.items():
                (site / name).parent.mkdir(exist_ok=True)
                (site / name).write_bytes(data)
            contents = {"lessons": entries.lessons, "networks": networks.NAMES}
            (site / "lessons.json").write_text(json.dumps(contents))
            bundle.write_runtime(site, report)
            install(site, directory)
    except OSError as error:
        raise PodwireError(f"cannot export to {directory}: {error}") from None
    return len(entries.lessons)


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
