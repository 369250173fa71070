"""The arguments that the entrypoints of the Compose files pass on.

``tests/compose/test_upgrade.py`` runs the real images of releases.  In CI, that is only the last
one, which does not take the path for an image without ``podwire.compose_entrypoint``.
"""

from __future__ import annotations

import re
import subprocess
from typing import TYPE_CHECKING

import pytest
import yaml

from podwire import compose_entrypoint as entrypoint
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from pathlib import Path


class Image:
    """Runs a service with unset variables, and with programs that only print their arguments."""

    def __init__(self, directory: Path, *, has_entrypoint: bool) -> None:
        self.has_entrypoint = has_entrypoint
        self._directory = directory
        self._copies = directory if has_entrypoint else directory / "missing"
        (directory / "sh").symlink_to("/bin/sh")
        for name in ("python3", "podwire"):
            (directory / name).write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
            (directory / name).chmod(0o755)

    def arguments(self, service: str, *added: str, file: str = "compose.yaml") -> list[str]:
        text = re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", (ROOT / file).read_text())
        text = text.replace("$$", "$").replace(entrypoint.COPIES, str(self._copies))
        found = yaml.safe_load(text)["services"][service]
        command = [*found["entrypoint"], *found.get("command", ()), *added]
        env = {"PATH": str(self._directory)}
        return subprocess.check_output(command, env=env, text=True).splitlines()


@pytest.fixture(params=[True, False], ids=["with-entrypoint", "without-entrypoint"])
def image(request: pytest.FixtureRequest, tmp_path: Path) -> Image:
    return Image(tmp_path, has_entrypoint=request.param)


@pytest.mark.parametrize("service", ["controlplane", "kube-0", "ui"])
def test_a_component_gets_no_empty_option(image: Image, service: str) -> None:
    kept = ["a  b", "*", "", "--password=YQ==", "--network=calico"]
    own = image.arguments(service, "--new-option=")
    assert [each for each in own if each.endswith("=")] == []
    assert image.arguments(service, *kept) == [*own, *kept]


def test_pytest_gets_its_empty_options_and_only_the_settings_of_its_image(image: Image) -> None:
    arguments = image.arguments("tests", "--cov-report=", "-k", "a or b")
    assert arguments[-3:] == ["--cov-report=", "-k", "a or b"]
    assert any("podwire_replay_dir" in each for each in arguments) == image.has_entrypoint


def test_the_proxy_of_a_service_starts_with_either_image(image: Image) -> None:
    arguments = image.arguments("app-proxy", file="examples/compose-service/compose.yaml")
    assert arguments[-3:] == ["/proxy.py", "app", "8000"]
    assert ("podwire.compose_entrypoint" in arguments) == image.has_entrypoint
