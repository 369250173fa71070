"""The table of pod networks: lazy imports, and networks from other packages."""

from __future__ import annotations

import importlib.metadata
import sys
import tomllib
from typing import TYPE_CHECKING

import pytest

from podwire.agents import networks
from podwire.cli.main import main
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from tests.support.guide_sections import listing
from tests.support.other_packages import metadata_of, write_metadata
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

EXAMPLE = ROOT / "examples" / "own-network"
FOREIGN = """
from podwire.agents.pod_network import Network

class Known(Network):
    name = "known"

class Unlike(Network):
    name = "other"

class Stranger:
    name = "stranger"
"""
VERB = '''
"""Says what it was given."""

def add_arguments(parser):
    parser.add_argument("word")

async def run(args, cluster):
    print(cluster.name, args.word)
    return 3
'''


@pytest.mark.parametrize("name", networks.NAMES)
def test_every_network_is_called_as_the_table_calls_it(name: str) -> None:
    assert networks.find(name).name == load_spec(f"network: {name}").network.name == name


def test_packages_are_looked_through_only_for_other_names(monkeypatch: pytest.MonkeyPatch) -> None:
    def entry_points(group: str) -> list[object]:
        raise AssertionError(group)

    monkeypatch.setattr(importlib.metadata, "entry_points", entry_points)
    for name in networks.NAMES:
        assert networks.is_known(name)
        networks.find(name)
    for verb in networks.VERBS:
        assert networks.find_verb(verb) is not None
    with pytest.raises(AssertionError, match=r"podwire\.networks"):
        networks.find("another")


def test_a_subcommand_from_a_package_replaces_only_an_unreserved_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "replacing_cli.py").write_text(VERB)
    entry_points = {"podwire.verbs": {"list": "replacing_cli", "version": "replacing_cli"}}
    monkeypatch.syspath_prepend(str(write_metadata(tmp_path, "replacing", entry_points)))
    assert main(["list", "--name", "mine", "hello"]) == 3
    assert main(["version"]) == 0
    with pytest.raises(SystemExit):
        main(["--help"])
    assert " ".join(capsys.readouterr().out.split()).count("replaces the built-in") == 1


def test_the_example_is_found_by_its_metadata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLE))
    monkeypatch.syspath_prepend(str(metadata_of(EXAMPLE, tmp_path)))
    network = load_spec("network: {type: static, subnetLen: 25}\nnodes: 2").network
    assert (network.name, str(network.pod_cidr)) == ("static", "10.244.0.0/16")
    with pytest.raises(UsageError, match=r"10\.9\.0\.0/24 has 2 subnets of /25, too few for 3"):
        load_spec("network: {type: static, subnetLen: 25, podCIDR: 10.9.0.0/24}\nnodes: 3")
    with pytest.raises(UsageError, match=r"network.backend: unknown field \(known: .*subnetLen"):
        load_spec("network: {type: static, backend: vxlan}")


def test_the_entry_points_of_the_guide_register_a_network_and_a_subcommand(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    entry_points = tomllib.loads(listing("toml", "networks"))["project"]["entry-points"]
    (tmp_path / "static_routes_cli.py").write_text(VERB)
    monkeypatch.syspath_prepend(str(EXAMPLE))
    monkeypatch.syspath_prepend(str(write_metadata(tmp_path, "static-routes", entry_points)))
    assert load_spec("network: static").network.name == "static"
    assert main(["staticctl", "--name", "mine", "hello"]) == 3


@pytest.fixture
def foreign(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A package with valid and variously invalid networks and subcommands."""
    (tmp_path / "foreign_networks.py").write_text(FOREIGN)
    (tmp_path / "foreign_broken.py").write_text("import no_such_module")
    (tmp_path / "foreign_verb.py").write_text(VERB)
    brought = {
        "podwire.networks": {
            "known": "foreign_networks:Known",
            "unlike": "foreign_networks:Unlike",
            "stranger": "foreign_networks:Stranger",
            "missing": "foreign_networks:Missing",
            "broken": "foreign_broken:Network",
            "flannel": "foreign_networks:Known",
        },
        "podwire.verbs": {"tell": "foreign_verb", "fail": "foreign_broken"},
    }
    monkeypatch.syspath_prepend(str(write_metadata(tmp_path, "foreign-things", brought)))
    yield
    for name in ("foreign_networks", "foreign_broken", "foreign_verb"):
        sys.modules.pop(name, None)


@pytest.mark.usefixtures("foreign")
@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("broken", "foreign_broken:Network: ModuleNotFoundError: No module named 'no_such_module'"),
        ("missing", "foreign_networks:Missing: AttributeError: .*'Missing'"),
        ("stranger", r"foreign_networks:Stranger is not derived from podwire\.networks\.Network"),
        ("unlike", "foreign_networks:Unlike has the name 'other', not 'unlike'"),
    ],
)
def test_a_broken_network_names_its_package_and_does_not_affect_others(
    name: str, message: str
) -> None:
    culprit = f'^entry point "{name}" of foreign-things 0.1 is not a valid network: '
    with pytest.raises(UsageError, match=culprit + message):
        load_spec(f"network: {name}")
    assert load_spec("network: known").network.name == "known"
    assert load_spec("network: flannel").network.name == "flannel"
    with pytest.raises(
        UsageError, match=r"'nope' is not .* \(flannel, calico, gossip, weave, known, unlike, "
    ):
        load_spec("network: nope")


@pytest.mark.usefixtures("foreign")
@pytest.mark.parametrize("asked", [["--help"], ["-h", "up"], ["tel"]])
def test_subcommands_of_packages_are_listed_without_importing_them(
    asked: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        main(asked)
    out, err = capsys.readouterr()
    assert "tell" in out + err
    assert "foreign_verb" not in sys.modules


@pytest.mark.usefixtures("foreign")
def test_a_subcommand_from_a_package_gets_the_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["tell", "--name", "mine", "hello"]) == 3
    assert capsys.readouterr().out == "mine hello\n"
    assert main(["fail"]) == 2
    said = 'entry point "fail" of foreign-things 0.1 is not a valid verb: foreign_broken: Module'
    assert said in capsys.readouterr().err
