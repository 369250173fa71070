"""Era names are resolved once; all other code reads named behaviors."""

from __future__ import annotations

import ast
import re

import pytest

from podwire.emulator.base import eras
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.cluster_file import load_spec
from tests.support.paths import ROOT

TABLE = ROOT / "emulator/base/eras.py"
# These read the cluster file, or the flags --era and --style.
READERS = {
    "emulator/cluster/spec/cluster_file.py",
    "emulator/cluster/spec/options.py",
    "emulator/cli/exec.py",
    "emulator/cli/shell.py",
    "agents/node/commands.py",
}
SOURCES = {
    str(path.relative_to(ROOT)): path.read_text()
    for package in ("agents", "emulator", "etcd")
    for path in (ROOT / package).rglob("*.py")
    if path != TABLE
}


def test_only_the_table_contains_era_names() -> None:
    quoted = re.compile(rf"""["']({"|".join(eras.ERAS)})["']""")
    found = [
        f"{name}:{node.lineno}"
        for name, text in SOURCES.items()
        if quoted.search(text)
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Constant) and node.value in eras.ERAS
    ]
    assert not found


def test_only_the_readers_of_files_and_flags_identify_an_era() -> None:
    identifies = re.compile(
        r"\b(ERAS|find_era|KUBEADM_2018|COREOS_2017)\b|\.era(\.name)? (==|!=|is |in |not in )"
    )
    assert {name for name, text in SOURCES.items() if identifies.search(text)} <= READERS


def test_every_behavior_is_read_and_differs_between_eras() -> None:
    used = {word for text in SOURCES.values() for word in re.findall(r"\.(\w+)", text)}

    def check(records: list[tuple[object, ...]]) -> None:
        for field in records[0]._fields:
            values = [getattr(record, field) for record in records]
            assert field in used, field
            assert len(set(values)) > 1, field
            if hasattr(values[0], "_fields"):
                check(values)

    check([*eras.ERAS.values()])


def test_the_cluster_file_resolves_the_name() -> None:
    assert load_spec(None).era is eras.MODERN
    assert load_spec("era: '2017'").era is eras.COREOS_2017
    assert load_spec("era: '2017'", era="2018").era is eras.KUBEADM_2018
    with pytest.raises(UsageError, match=r"unknown era '2019' \(available: modern, 2018, 2017\)"):
        load_spec(None, era="2019")
