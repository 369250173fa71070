"""A dependency whose private parts Podwire uses is limited to its tested minor version."""

from __future__ import annotations

import tomllib

import pytest
from packaging.requirements import Requirement

from podwire.testing.patches.table import TABLE
from tests.support.paths import ROOT
from tools.source_rules.patches import BOUNDED, private_imports_of_libraries
from tools.source_rules.source_file import SourceFile

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
ALLOWED = {each.name: each.specifier for each in map(Requirement, PROJECT["dependencies"])}
TESTED = {library.name: library.tested for library in TABLE}


@pytest.mark.parametrize("name", sorted({*BOUNDED} | (TESTED.keys() & ALLOWED.keys())))
def test_only_the_tested_minor_version_is_allowed(name: str) -> None:
    major, minor = map(int, TESTED[name].split("."))
    versions = [f"{major}.{each}.99" for each in (minor - 1, minor, minor + 1)]
    assert [*ALLOWED[name].filter(versions)] == [versions[1]]


@pytest.mark.parametrize(
    ("statement", "is_reported"),
    [
        ("from google.protobuf.internal import containers", True),
        ("from yaml import _yaml", True),
        ("import jwt._private", True),
        ("from aiohttp.web_app import _cached_build_middleware", False),
        ("from jwt.algorithms import RSAAlgorithm", False),
    ],
)
def test_a_private_import_needs_such_a_limit(statement: str, is_reported: bool) -> None:
    reported = [*private_imports_of_libraries(SourceFile("agents/example.py", statement))]
    assert bool(reported) == is_reported
