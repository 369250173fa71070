"""podwire images: every built-in image is listed, and one can be selected."""

from __future__ import annotations

import pytest

from podwire.cli.main import main
from podwire.emulator.userland.images.table import default_registry


def test_all_images_are_listed_with_what_they_do(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["images"]) == 0
    lines = capsys.readouterr().out.splitlines()[1:]
    images = default_registry().builtin()
    assert len(lines) == len(images)
    for image, line in zip(images, lines, strict=True):
        name, _, text = line.partition(" ")
        assert name == image.names[0]
        assert text.strip() == image.summary != ""


def test_one_image_is_shown_with_all_its_names(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["images", "luksa/kubia:v2", "nginx"]) == 0
    kubia, nginx = capsys.readouterr().out.split("\n\n")
    assert "\nruns     node app.js" in kubia
    assert "\nports    80/tcp" in nginx
    assert "registry.k8s.io/nginx-slim" in nginx


@pytest.mark.parametrize(
    ("name", "why"), [("nosuch/x", "'podwire images' lists all"),
                      ("laod", "mean 'podwire images load'?"),
                      ("luksa/kubia:v9", "its tags are"),
                      ("Abc", "invalid reference format")],
)  # fmt: skip
def test_an_image_that_is_not_there_is_bad_input(
    name: str, why: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["images", name]) == 2
    assert why in capsys.readouterr().err
