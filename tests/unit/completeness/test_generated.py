"""The generated pages of docs/ are complete and up to date."""

from __future__ import annotations

import builtins
import collections.abc
import contextlib
import json
import pathlib
import re
import typing

import pytest

import podwire
from docs.tools import ROOT, api_reference, cli_reference, cluster_reference, limit_reference
from docs.tools.generate import generated
from podwire import Cluster, SyncCluster
from podwire.agents import networks
from podwire.cli.main import complete_parser
from podwire.cli.overview import subcommands
from podwire.cluster.spec.schema import cluster_schema
from podwire.testing.sync import DERIVED

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def files() -> dict[str, str]:
    return generated()


@pytest.fixture(scope="module")
def api_pages(files: dict[str, str]) -> list[str]:
    return [files[f"docs/{name}"] for name in (api_reference.MAIN_PAGE, *api_reference.TOPICS)]


def section(page: str, heading: str) -> str:
    found = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", page, re.DOTALL | re.MULTILINE)
    assert found, f"no section {heading!r}"
    return found[1]


def test_the_committed_files_are_up_to_date(files: dict[str, str]) -> None:
    stale = [name for name, text in files.items() if (ROOT / name).read_text("utf-8") != text]
    assert not stale, f"run 'make generate' to update {', '.join(stale)}"


def test_the_cli_reference_has_every_option_that_help_shows(
    files: dict[str, str], capsys: pytest.CaptureFixture[str]
) -> None:
    parser = complete_parser()
    pending, checked = [[verb] for verb in subcommands()], set()
    while pending:
        words = pending.pop()
        with contextlib.suppress(SystemExit):
            parser.parse_args([*words, "--help"])
        shown = capsys.readouterr().out
        text = section(files["docs/cli.md"], " ".join(("podwire", *words)))
        for names in re.findall(r"^  (-\S+(?: \S+)*)", shown, re.MULTILINE):
            for option in set(re.findall(r"(?:^|, )(--?\w[\w-]*)", names)) - {"-h", "--help"}:
                assert re.search(rf"(`|<code>){option}[ `]", text), (words, option)
                checked.add(" ".join((*words, option)))
        # argparse indents nested subcommands by four spaces.
        pending += [[*words, name] for name in re.findall(r"^    ([a-z-]+)", shown, re.MULTILINE)]
    assert {"up -d", "kind load docker-image --nodes", "etcd --data-dir"} <= checked


def test_the_cli_reference_does_not_depend_on_the_environment(
    files: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    monkeypatch.setenv("KIND_CLUSTER_NAME", "mine")
    assert cli_reference.generate() == files["docs/cli.md"]


@pytest.mark.parametrize("cls", [Cluster, SyncCluster])
def test_the_api_reference_describes_every_public_member(api_pages: list[str], cls: type) -> None:
    page = "".join(api_pages)
    internal = {"begin", "begin_to_stop", "give_up"}
    for name in {name for name in dir(cls) if not name.startswith("_")} - internal:
        if cls is SyncCluster and name in DERIVED:
            assert f"[`{name}`](" in section(page, "podwire.SyncCluster")
            assert f"### SyncCluster.{name}\n" not in page
        elif isinstance(getattr(cls, name), property):
            assert f"| `{name}: " in section(page, f"podwire.{cls.__name__}")
        else:
            signature, _, text = section(page, f"{cls.__name__}.{name}").partition("\n```\n")
            assert re.search(rf"def {name}(\[\w+\])?\(", signature)
            assert text.strip(), f"{cls.__name__}.{name} has no docstring"
            assert page.count(f"### {cls.__name__}.{name}\n") == 1


def test_every_type_in_the_api_reference_can_be_imported(api_pages: list[str]) -> None:
    page = "".join(api_pages)
    code = re.findall(r"^```python\n(.*?)^```", page, re.DOTALL | re.MULTILINE)
    code += re.findall(r"^\| (?:`|<code>)(.*?) \|", page, re.MULTILINE)
    names = set(re.findall(r"(?<![\w.\"'])[A-Z][a-z]\w+", "\n".join(code)))
    modules = (podwire, builtins, typing, collections.abc, contextlib, pathlib)
    assert {"LinkFault", "Manifest", "Segment"} <= names
    assert not {name for name in names if not any(hasattr(each, name) for each in modules)}
    assert all(hasattr(podwire, name) for name in podwire.__all__)


def test_every_public_type_alias_is_listed_as_an_alias(api_pages: list[str]) -> None:
    """A ``Callable[...]`` is callable, but ``inspect.signature`` of it depends on the Python."""
    aliases = {name for name in podwire.__all__ if typing.get_origin(getattr(podwire, name))}
    sections = [section(page, "Type aliases") for page in api_pages if "# Type aliases" in page]
    listed = re.findall(r"^(\w+) = ", "".join(sections), re.M)
    assert "WsgiApp" in aliases
    assert aliases <= set(listed)


def test_the_extension_reference_has_fields_and_methods(files: dict[str, str]) -> None:
    page = files["docs/extension-api.md"]
    assert "def read(fields: Fields, pod_cidr: Prefix)" in section(page, "Network.read")
    assert "`plugin: PodNetwork` | Connects pods" in section(page, "NodeNetwork")
    assert "count: int" in section(page, "start_nodes")


def test_the_cluster_file_page_has_a_row_for_every_field(files: dict[str, str]) -> None:
    page = files["docs/cluster-file.md"]
    documented = {
        path.rpartition(".")[2] for path in re.findall(r"^\| `(\S+)` \|", page, re.MULTILINE)
    }
    fields: set[str] = set()

    def collect(schema: dict[str, dict[str, object]]) -> object:
        fields.update(schema.get("properties", ()))
        return schema

    json.loads(files["docs/cluster.schema.json"], object_hook=collect)
    assert {"joinsLast", "multiplier", "effect"} <= fields <= documented


def test_a_network_without_a_table_is_an_error(files: dict[str, str]) -> None:
    page = files["docs/cluster-file.md"].replace("<!-- fields: weave", "<!-- weave")
    with pytest.raises(ValueError, match="fields: weave"):
        cluster_reference.generate(page, cluster_schema(networks.NAMES))


def test_a_limit_that_is_removed_from_the_table_leaves_the_page(files: dict[str, str]) -> None:
    limits = limit_reference.read_limits()
    limits["TCP"] = [limit for limit in limits["TCP"] if limit.text != "CUBIC"]
    page = files["docs/features.md"]
    assert limit_reference.generate(page, limits) == page.replace(" CUBIC;", "") != page


def test_a_row_of_features_without_limits_is_an_error(files: dict[str, str]) -> None:
    page = files["docs/features.md"].replace("| TCP |", "| QUIC |")
    with pytest.raises(ValueError, match="QUIC"):
        limit_reference.generate(page, limit_reference.read_limits())


def test_a_limit_needs_a_probe_or_a_reason() -> None:
    with pytest.raises(ValueError, match="either 'probes' or 'untested'"):
        limit_reference.Limit("QUIC")
