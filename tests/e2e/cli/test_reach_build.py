"""``--build`` runs kustomize, kubectl or helm, which small scripts replace here."""

from __future__ import annotations

import json
import shlex
import tarfile
from pathlib import Path

import pytest

from podwire.apps.reach.inputs import files, tools
from podwire.apps.reach.inputs.reader import read
from podwire.emulator.kube.apimachinery.release import VERSION
from tests.support.reach.trees import (
    CHART,
    PATCHES,
    TEMPLATE,
    account,
    error_of,
    listing,
    names,
    write,
)

pytestmark = pytest.mark.e2e


@pytest.fixture(autouse=True)
def _without_tools(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))


def install(program: str, script: str = "") -> None:
    """Install a tool that logs its arguments, and by default prints an account of its own name."""
    script = script or f"echo '{json.dumps(account(program))}'"
    write({program: f"#!/bin/sh\nprintf '%s\\n' \"$@\" >> calls\n{script}\n"}, "bin")
    Path("bin", program).chmod(0o755)


def calls() -> list[str]:
    return Path("calls").read_text().replace(f"{Path.cwd()}/", "/").splitlines()


@pytest.mark.parametrize("top", ["-o x", "a'; $(touch b) `c`", "github.com/a/b"])
def test_a_path_stays_one_argument_in_the_advice_and_for_the_tool(top: str) -> None:
    write({"kustomization.yaml": listing(patches=PATCHES)}, top)
    assert shlex.split(error_of(top).splitlines()[-1]) == ["kubectl", "kustomize", f"./{top}"]
    install("kubectl")
    assert names(top, build=True) == ["kubectl"]
    install("kustomize")
    assert names(top, build=True) == ["kustomize"]
    assert calls() == ["kustomize", f"/{top}", "build", f"/{top}"]


def test_one_overlay_of_a_base_is_built_and_several_are_ambiguous() -> None:
    write({"base/kustomization.yaml": listing("a.yaml"), "base/a.yaml": account("a")})
    write({"prod/kustomization.yaml": listing("../base"), "loose.yaml": account("loose")})
    assert names("in") == ["a", "loose"]
    assert names("in/base", "in/prod") == ["a"]
    assert "in/base/kustomization.yaml includes a.yaml" in error_of("in/prod")

    install("kustomize")
    write({"prod/kustomization.yaml": listing("../base", patches=PATCHES)})
    write({"off/kustomization.yaml": listing(kind="Component", patches=PATCHES)})
    assert names("in", build=True) == ["kustomize", "loose"]
    assert names("in/prod", "in/base", build=True) == ["kustomize"]
    assert calls() == ["build", "/in/prod"] * 2

    write({"dev/kustomization.yaml": listing("../base")})
    for build in (False, True):
        assert "in/dev and in/prod are overlays of the same base" in error_of("in", build=build)
        assert "name the one that includes it" in error_of("in/off", build=build)


def test_files_that_a_shell_pattern_names_do_not_undo_their_kustomization() -> None:
    write({"kustomization.yaml": listing("z.yaml", patches=PATCHES), "z.yaml": account("z")})
    sources = "in/kustomization.yaml", "in/z.yaml"
    assert "has patches" in error_of(*sources)
    assert names("in/z.yaml") == ["z"]
    install("kustomize")
    assert names(*sources, build=True) == ["kustomize"]


def test_a_chart_is_rendered_under_its_own_name_without_its_subcharts() -> None:
    write(CHART | TEMPLATE, "in/shop")
    write(CHART | TEMPLATE, "in/shop/charts/sub")
    write({"Chart.yaml": {"name": "common", "type": "library"}, **TEMPLATE}, "in/common")
    with tarfile.open("shop.tgz", "w:gz") as archive:
        archive.add("in/shop", "shop")
    assert error_of("shop.tgz").endswith("helm template my-shop ./shop.tgz --namespace=default")
    assert error_of("in", build=True) == "in/shop: cannot render it: helm is not on the PATH"

    install("helm")
    assert read(["in"], namespace="x", build=True).warnings == (
        "in/shop was rendered with helm template as the release my-shop in the namespace x, with "
        f"the chart's default values, for Kubernetes {VERSION}.",
    )
    *command, version, apis = calls()
    assert command == ["template", "my-shop", "/in/shop", "--namespace=x", "--include-crds"]
    assert version == f"--kube-version={VERSION}"
    assert apis.startswith("--api-versions=")
    assert {"networking.k8s.io/v1/NetworkPolicy", "v1/Service"} < set(apis.split(","))
    assert names("shop.tgz", build=True) == names("in/shop/Chart.yaml", build=True) == ["helm"]


def test_a_tool_that_is_missing_fails_or_exceeds_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    write({"kustomization.yaml": listing(patches=PATCHES)})
    assert "neither kustomize nor kubectl" in error_of("in", build=True)
    install("kustomize", r"printf 'no such\n\033patch\n' >&2; exit 3")
    assert "exit code 3:\n  no such\n  \\x1bpatch\n" in error_of("in", build=True)
    install("kustomize", "true")
    assert "no Kubernetes objects" in error_of("in", build=True)
    install("kustomize", "while true; do echo endless; done")
    monkeypatch.setattr(files, "MAX_FILE_BYTES", 1000)
    assert "printed more than" in error_of("in", build=True)
    install("kustomize", "/bin/sleep 600")
    monkeypatch.setattr(tools, "MAX_BUILD_S", 0.05)
    assert "did not finish within 0.05 s" in error_of("in", build=True)
