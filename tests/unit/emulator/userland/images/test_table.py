"""The table of images: how one is added, and whose each name is."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import podwire
from podwire.emulator.userland import images
from podwire.emulator.userland.images import table
from podwire.emulator.userland.images.table import IMAGES, default_registry
from tests.support.cluster.kubelet_world import node

if TYPE_CHECKING:
    import pytest

    from podwire.emulator.userland.workloads.image import Image


async def test_the_example_of_the_manual_runs_in_a_pod(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    manual = (Path(podwire.__file__).parents[1] / "docs/workloads.md").read_text()
    (tmp_path / "fortune.py").write_text(manual.split("```python\n")[1].partition("```")[0])
    monkeypatch.setattr(images, "__path__", [*images.__path__, str(tmp_path)])
    monkeypatch.setattr(table, "IMAGES", (*IMAGES, "fortune"))
    async with node(tmp_path) as world:
        world.create("web", {"name": "web", "image": "acme/fortune:1.0"})
        assert await world.fetch(await world.running("web")) == 200


def test_each_name_is_one_image_s() -> None:
    registry = default_registry()
    seen: dict[str, str] = {}
    for name in IMAGES:
        written: Image = import_module(f"{images.__name__}.{name}").IMAGE
        image = registry.resolve(written.names[0]).image
        assert image.short_name.replace("-", "_") == name.rpartition(".")[2], "named like the image"
        for repository in image.repositories:
            assert seen.setdefault(repository, name) == name
