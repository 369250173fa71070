"""``podwire reach`` on the command line: standard input, formats, exit codes and errors."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from typing import TYPE_CHECKING
from xml.etree import ElementTree

import pytest

from podwire.cli.main import main
from tests.support.paths import ROOT
from tests.support.reach.manifests import deployment, policy, service

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SHOP, CHANGE, FLOWS = (str(ROOT / f"examples/reach/{e}.yaml") for e in ("shop", "change", "flows"))


def test_two_runs_print_the_same_bytes_whatever_the_encoding(tmp_path: Path) -> None:
    text = (ROOT / SHOP).read_text()
    outputs = []
    for seed, data in enumerate((text.encode(), text.replace("\n", "\r\n").encode("utf-16"))):
        picture = tmp_path / f"{seed}.svg"
        options = "-", CHANGE, "--base", SHOP, "-o", "markdown", "--svg", picture
        done = subprocess.run(
            [sys.executable, "-m", "podwire", "reach", *options],
            input=data,
            env={**os.environ, "PYTHONHASHSEED": str(seed)},
            capture_output=True,
            check=False,
        )
        assert done.returncode == 1, done.stderr
        outputs.append((done.stdout, picture.read_text()))

    assert outputs[0] == outputs[1]
    assert outputs[0][0].startswith(b"**1 connection opened, 2 closed, 1 new finding.**")
    kinds = [each.get("class") for each in ElementTree.fromstring(outputs[0][1]).iter()]
    assert kinds.count("arrow closed") == 2


@pytest.mark.parametrize(
    ("options", "code", "part", "expected"),
    [
        ([CHANGE, "--from", "deployment/web", "--to", "api:80"], 1, "flows", ["blocked"]),
        (
            ["--from", "deployment/web", "--to", "kube-dns.kube-system:53", "--udp"],
            0,
            "flows",
            ["open"],
        ),
        (["--to", "api", "--expect", FLOWS, "--fail-on-findings"], 0, "connections", ["open"]),
        ([CHANGE, "--to", "api", "--fail-on-findings"], 1, "connections", []),
    ],
)
def test_options_select_the_answers_and_the_exit_code(
    options: list[str],
    code: int,
    part: str,
    expected: list[str],
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["reach", SHOP, *options, "-o", "json"]) == code
    assert [each["verdict"] for each in json.loads(capsys.readouterr().out)[part]] == expected


def test_a_long_run_shows_its_progress(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("podwire.cli.reach.LOG_EVERY_S", 0.01)

    assert main(["reach", SHOP, "--to", "api"]) == 0
    assert re.search(r"^\d+ s: created \d+ of \d+ objects$", capsys.readouterr().err, re.MULTILINE)


def test_a_namespace_and_a_cluster_file_complete_the_input(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (file := tmp_path / "cluster.yaml").write_text("serviceCIDR: 10.77.0.0/24\n")
    options = "-n", "shop", "--cluster-file", str(file), "--from", "deployment/web"

    assert main(["reach", SHOP, *options, "--to", "10.77.0.10:53"]) == 0
    assert "shop/deployment/web -> 10.77.0.10:53: TCP open" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--without", "rack=a"], "expected zone=NAME or node=NAME"),
        (["--without", "zone=a", "--base", SHOP], "use one at a time"),
        (["--udp"], "--udp requires --from and --to"),
        (["--to", "api:80"], "requires both --from and --to"),
        (["-", "--base", "-"], "standard input can be read only once"),
        (["--expect", SHOP], "expected a list of flows"),
        (["--cluster-file", FLOWS], "expected a cluster file"),
        (["--svg", "/nonexistent/a.svg"], "--svg: cannot write"),
    ],
)
def test_invalid_options_exit_with_2(
    options: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["reach", SHOP, *options]) == 2
    assert message in capsys.readouterr().err


def test_a_check_that_has_only_guesses_names_strict(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def manifests(admin_tier: str) -> str:
        objects = [
            deployment("web", 80, labels={"tier": "web"}),
            deployment("admin", 80, labels={"tier": admin_tier}),
            service("web", 80, selector={"tier": "web"}),
            deployment("unused", 70, namespace="ops"),
            service("unused", 70, namespace="ops"),
            policy("deny", "", "ops", ingress=[]),
        ]
        file = tmp_path / f"{admin_tier}.json"
        file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
        return str(file)

    base = manifests("admin")
    assert main(["reach", base, "--fail-on-findings"]) == 0
    assert "--strict: nobody can reach ops/service/unused" in capsys.readouterr().err

    assert main(["reach", manifests("web"), "--base", base]) == 0
    assert capsys.readouterr().err.endswith(
        "--strict --fail-on-findings: shop/service/web also sends to shop/deployment/admin\n"
    )
