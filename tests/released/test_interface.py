"""What released versions offered to users and programs is still there."""

from __future__ import annotations

import copy
import http.client
import sys
import tomllib
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.cli.main import parse
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from tests.released.checkout import THIS, Checkout
from tests.released.listings import listed
from tests.released.write import serving

if TYPE_CHECKING:
    from collections.abc import Iterator

HERE = Path(__file__).parent
INTERFACES = sorted(HERE.glob("interface-*"))
CLUSTER_FILES = [path for each in INTERFACES for path in sorted(each.glob("cluster-files/*.yaml"))]
PROGRAMS = [path for each in INTERFACES for path in sorted(each.glob("programs/*.py"))]


def name_of(path: Path) -> str:
    return str(path.relative_to(HERE))


@pytest.fixture(params=INTERFACES, ids=name_of)
def interface(request: pytest.FixtureRequest) -> Path:
    found: Path = request.param
    return found


@pytest.fixture
def product(tmp_path: Path) -> Checkout:
    return Checkout(THIS, tmp_path)


def test_only_released_abbreviations_may_be_ambiguous(capsys: pytest.CaptureFixture[str]) -> None:
    _, args = parse(["reach", "shop.yaml", "--fail", "--s=shop.svg"])
    assert (args.fail_on_findings, args.fail_on_new_findings) == (True, False)
    assert (str(args.svg), args.strict) == ("shop.svg", False)
    with pytest.raises(SystemExit):
        parse(["reach", "--f", "shop.yaml"])
    assert "ambiguous option: --f" in capsys.readouterr().err


def test_the_extra_explore_installs_hypothesis() -> None:
    project = tomllib.loads((THIS / "pyproject.toml").read_text())["project"]
    assert "hypothesis>=6.100" in project["optional-dependencies"]["explore"]


@pytest.mark.parametrize("program", PROGRAMS, ids=name_of)
def test_programs_written_for_it_work(program: Path, product: Checkout) -> None:
    command = (sys.executable, "-P", str(program))
    if program.stem == "etcd_client":
        with serving(product, product.room / "data") as address:
            product.run(*command, f"http://{address}")
    else:
        product.run(*command)


def test_etcd_has_every_route(product: Checkout) -> None:
    missing = []
    with serving(product, product.room / "data", "--enable-v2") as address:
        for route in listed(HERE / "interface-1" / "etcd-routes.txt"):
            # Methods take a POST; a GET shows whether they exist, and has no effect.
            connection = http.client.HTTPConnection(address, timeout=60)
            connection.request("GET", route)
            if connection.getresponse().status == 404:
                missing.append(route)
            connection.close()
    assert not missing


def fields(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """The path of every field in a document."""
    parts = value.items() if isinstance(value, dict) else enumerate(value)
    for name, part in parts:
        if isinstance(value, dict):
            yield (*path, name)
        if isinstance(part, dict | list):
            yield from fields(part, (*path, name))


def without(document: Any, path: tuple[Any, ...]) -> str:
    """The text of a cluster file that lacks a field."""
    rest = copy.deepcopy(document)
    inner = rest
    for name in path[:-1]:
        inner = inner[name]
    del inner[path[-1]]
    return yaml.safe_dump(rest)


@pytest.mark.parametrize("file", CLUSTER_FILES, ids=name_of)
def test_cluster_files_are_read(file: Path) -> None:
    load_spec(file.read_text())


def test_every_field_affects_the_cluster(interface: Path) -> None:
    """For every field, there is a file that is invalid or means another cluster without it."""
    idle, counts = set(), set()
    for file in interface.glob("cluster-files/*.yaml"):
        document, whole = yaml.safe_load(file.read_text()), load_spec(file.read_text())
        for path in fields(document):
            name = ".".join("*" if isinstance(part, int) else part for part in path)
            try:
                rest = load_spec(without(document, path))
                # Some settings take no part in ==, and a password none in repr().
                same = rest == whole and repr(rest) == repr(whole)
            except UsageError:
                same = False
            (idle if same else counts).add(name)
    # These can have only one value.
    assert idle - counts == {"apiVersion", "kind"}
