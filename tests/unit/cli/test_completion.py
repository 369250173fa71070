"""The completions that Podwire sends to a shell; tests/interop has the real shells."""

from __future__ import annotations

import argparse
import re
from pathlib import Path

import argcomplete
import pytest

from podwire.cli import version
from podwire.cli.main import complete_parser, main
from podwire.cluster.spec.kind_origin import marker


@pytest.fixture
def complete(store, tmp_path, monkeypatch):
    """Return the completions of a command line, with the clusters podwire, lab and ci."""
    for name, nodes in {"podwire": "node-0 node-1", "lab": "tor-0", "ci": "ci-worker"}.items():
        run = store(name, text=marker(name) if name == "ci" else None) / "run"
        run.mkdir()
        for each in ("supervisor", *nodes.split()):
            (run / f"{each}.sock").touch()
    monkeypatch.chdir(tmp_path)
    output = tmp_path / ".completions"

    class Finder(argcomplete.CompletionFinder):
        """Leaves pytest's process and its file descriptors 8 and 9 alone."""

        def __call__(self, parser, **options):
            def leave(code):
                raise SystemExit(code)

            with output.open("w") as stream:
                super().__call__(parser, **options, output_stream=stream, exit_method=leave)

        def _init_debug_stream(self):
            pass

    monkeypatch.setattr(argcomplete, "autocomplete", Finder())

    def complete(words):
        line = f"podwire {words}"
        variables = {"_ARGCOMPLETE": "1", "COMP_LINE": line, "COMP_POINT": str(len(line))}
        for name, value in {**variables, "_ARGCOMPLETE_SUPPRESS_SPACE": "1"}.items():
            monkeypatch.setenv(name, value)
        with pytest.raises(SystemExit):
            main([])
        return sorted(filter(None, output.read_text().split("\v")))

    return complete


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("st", "start status stop"),
        ("calic", "calicoctl"),
        ("up --det", "--detach"),
        ("up --network ", "calico flannel gossip weave"),
        ("up --preset co", "coreos"),
        ("list -o ", "json table"),
        ("down --name ", "ci lab podwire"),
        ("kubectl --name l", "lab"),
        ("run --cluster l", "lab"),
        ("run --name ", ""),
        ("node --name ", ""),
        ("exec ", "node-0 node-1"),
        ("exec --name lab ", "tor-0"),
        ("exec --name missing ", ""),
        ("trace node-0 n", "node-0 node-1"),
        ("cut node-0,e", "node-0,etcd"),
        ("logs ", "controlplane etcd node-0 node-1"),
        ("nodes --name lab remove ", "tor-0"),
        ("nodes add ", ""),
        ("incident dns", "dns-race"),
        ("learn o", "overlay"),
        ("images p", "pull"),
        ("kind ", "create delete export get load version"),
        ("kind get n", "nodes"),
        ("kind delete cluster --name ", "ci"),
        ("kind delete clusters ", "ci"),
        ("kind load docker-image --name ci --nodes ", "ci-worker"),
    ],
)
def test_completions(words, expected, complete):
    assert complete(words) == expected.split()


def test_nodes_are_those_of_the_selected_cluster(complete, monkeypatch):
    monkeypatch.setenv("PODWIRE_CLUSTER", "lab")
    assert complete("shell ") == ["tor-0"]


def test_file_names_are_quoted_and_are_not_patterns(complete, tmp_path):
    (tmp_path / "a $b.yaml").touch()
    (tmp_path / "a[1]").mkdir()
    assert complete("up a\\ ") == ["a\\ \\$b.yaml"]
    assert [each.replace("\\", "") for each in complete("up a[")] == ["a[1]/"]


def test_completion_changes_no_file(complete, tmp_path):
    before = sorted((tmp_path / "home").rglob("*"))
    for words in ("down ", "down --name lab ", "kind delete cluster --name ci ", "up --fresh "):
        complete(words)
    assert sorted((tmp_path / "home").rglob("*")) == before


@pytest.mark.usefixtures("store")
def test_a_command_runs_normally_inside_another_program_s_completion(monkeypatch, capsys):
    monkeypatch.setenv("_ARGCOMPLETE", "1")
    assert main(["list", "-o", "json"]) == 0
    assert capsys.readouterr().out == "[]\n"


def arguments_of(parser, command=""):
    """Yield each argument that takes any value, with the words that precede this value."""
    positionals = ""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                yield from arguments_of(inner, f"{command}{name} ")
        elif action.nargs != 0:
            before = f"{action.option_strings[-1]} " if action.option_strings else positionals
            if not action.choices:
                yield f"{command}{before}", action
            if not action.option_strings:
                positionals += f"{next(iter(action.choices or ['word']))} "


def takes_path(action):
    words = rf"{action.metavar} {action.dest} {action.option_strings}"
    return (
        action.type is Path
        or re.search(r"(?i)file|dir|folder|path|lesson|yaml|argv", words)
        or re.search(r"FILE|\bor files\b|\b(this|a) (file|directory)\b", action.help or "")
    )


@pytest.mark.slow
def test_every_argument_that_takes_a_path_completes_paths(complete, tmp_path):
    (tmp_path / "shop.yaml").touch()
    lines = [words for words, action in arguments_of(complete_parser()) if takes_path(action)]
    assert {"reach ", "up --from ", "learn word ", "images ", "etcd --log-outputs "} <= {*lines}
    assert [words for words in lines if "shop.yaml" not in complete(f"{words}sho")] == []


@pytest.mark.parametrize("form", [{}, {"metavar": "BUNDLE"}, {"type": Path}])
def test_a_new_option_completes_paths(form, complete, tmp_path, monkeypatch):
    (tmp_path / "shop.yaml").touch()
    monkeypatch.setattr(version, "add_arguments", lambda p: p.add_argument("--new", **form))
    assert complete("version --new sho") == ["shop.yaml"]
