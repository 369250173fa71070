"""PODWIRE_CLUSTER selects the cluster of the subcommands that name none."""

from __future__ import annotations

import importlib

import pytest

from podwire.apps.learn.text import learn_command
from podwire.cli.components.cluster_options import given_settings
from podwire.cli.lifecycle.up import request_of
from podwire.cli.main import complete_parser, main, module_of
from podwire.cluster.spec.kind_origin import marker
from podwire.cluster.state.contents import LESSON
from podwire.emulator.base.errors import UsageError

COMMANDS = [
    *("down", "stop", "start", "status", "kubeconfig", "env", "diagnose", "ui", "logs", "heal"),
    *("kubectl get pods", "calicoctl get nodes", "exec a true", "shell a", "join a", "trace a b"),
    *("capture a eth0 -w -", "cut a", "impair a", "crash a", "poweroff a", "hang a", "slow a"),
    *("incident dns-race", "reset a", "nodes add", "nodes remove a", "run --name a true"),
    *("machines", "machines token", "machines remove a"),
]


@pytest.fixture(autouse=True)
def _select_other(store, monkeypatch):
    monkeypatch.setenv("PODWIRE_CLUSTER", "other")


@pytest.fixture(scope="module")
def parser():
    return complete_parser()


@pytest.fixture
def parsed(monkeypatch):
    """Return the arguments with which ``main`` runs a command."""

    def parsed(words):
        found = []
        if words[0] == "calicoctl":
            module = importlib.import_module("podwire.cli.plugin_subcommand")
            monkeypatch.setattr(module.PluginSubcommand, "run", lambda _, args: found.append(args))
        else:
            monkeypatch.setattr(importlib.import_module(module_of(words[0])), "run", found.append)
        main(words)
        return found[0]

    return parsed


@pytest.mark.parametrize("command", COMMANDS)
def test_the_option_wins_over_the_variable_and_that_over_the_default(command, parsed, monkeypatch):
    first, *rest = command.split()
    option = "cluster" if first == "run" else "name"
    assert getattr(parsed([first, *rest]), option) == "other"
    monkeypatch.setenv("PODWIRE_CLUSTER", "")
    assert getattr(parsed([first, *rest]), option) == "podwire"
    monkeypatch.setenv("PODWIRE_CLUSTER", "../invalid")
    assert getattr(parsed([first, f"--{option}", "podwire", *rest]), option) == "podwire"


@pytest.mark.parametrize("command", ["nodes add", "machines token"])
def test_the_option_also_wins_after_an_action(command, parsed):
    assert parsed([*command.split(), "--name", "lab"]).name == "lab"


@pytest.mark.parametrize(
    ("command", "name"),
    [("demo", "demo"), ("kind get nodes", "kind"), ("machines join host", None)],
)
def test_subcommands_with_their_own_cluster_ignore_the_variable(command, name, parsed):
    assert parsed(command.split()).name == name


@pytest.mark.parametrize("command", ["down", "kubectl get pods", "up", "controlplane", "learn"])
@pytest.mark.parametrize("value", ["../podwire", "Other", " "])
def test_an_invalid_value_is_an_error(command, value, store, monkeypatch, capsys):
    default = store("podwire")
    monkeypatch.setenv("PODWIRE_CLUSTER", value)
    assert main(command.split()) == 2
    assert f"PODWIRE_CLUSTER: {value!r} is not a valid cluster name" in capsys.readouterr().err
    assert default.exists()


def test_down_never_falls_back_to_the_default_cluster(store, capsys):
    default, other = store("podwire"), store("other")
    assert main(["down"]) == main(["down"]) == 0
    assert (default.exists(), other.exists()) == (True, False)
    assert main(["status"]) == 2
    assert "'podwire up --name other', or unset PODWIRE_CLUSTER" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "option", "name"),
    [
        (None, None, "other"),
        ("nodes: 1", None, "other"),
        ("name: lab", None, "lab"),
        ("name: podwire", None, "podwire"),
        ("name: lab", "mine", "mine"),
        (None, "podwire", "podwire"),
    ],
)
def test_a_cluster_file_s_name_wins_over_the_variable(text, option, name, parser, tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_text(text or "")
    file = [str(path)] if text else []
    up = parser.parse_args(["up", *file, *(["--name", option] if option else [])])
    assert request_of(up)[1].name == name
    alone = parser.parse_args(["controlplane", *file, *(["--cluster", option] if option else [])])
    assert given_settings(alone)[0] == name


@pytest.mark.parametrize("text", ["[", "- a", "name: [a]"])
def test_errors_in_a_cluster_file_name_the_file_once(text, parser, tmp_path):
    path = tmp_path / "cluster.yaml"
    path.write_text(text)
    with pytest.raises(UsageError) as raised:
        request_of(parser.parse_args(["up", str(path)]))
    assert str(raised.value).count(str(path)) == 1


@pytest.mark.parametrize("command", ["status", "start", "kubectl", "env"])
def test_a_remedy_names_the_default_cluster(command, capsys):
    assert main([command, "--name", "podwire"]) == 2
    assert "'podwire up --name podwire'" in capsys.readouterr().err


def test_learn_uses_the_selected_cluster_only_if_it_has_a_lesson(store, capsys):
    other = store("other")
    assert main(["learn", "stop"]) == 2
    assert "cluster 'lesson'" in capsys.readouterr().err
    assert learn_command("check", "lesson") == "podwire learn check"
    (other / LESSON).write_text('{"name": "overlay", "source": ""}')
    assert learn_command("check", "lesson") == "podwire learn check --name lesson"
    args = complete_parser().parse_args(["learn", "hint"])
    with pytest.MonkeyPatch.context() as patch:
        learn = importlib.import_module(module_of("learn"))
        patch.setitem(learn.ACTIONS, "hint", lambda cluster, _: cluster)
        assert learn.run(args) == "other"


def test_kind_does_not_delete_its_default_cluster_while_another_is_selected(store, capsys):
    default, other = (store(name, text=marker(name)) for name in ("kind", "other"))
    assert main(["kind", "delete", "cluster"]) == 2
    assert "choose the one to delete with --name" in capsys.readouterr().err
    assert main(["kind", "delete", "cluster", "--name", "other"]) == 0
    assert (default.exists(), other.exists()) == (True, False)
    assert main(["kind", "delete", "cluster"]) == 0
    assert not default.exists()


@pytest.mark.parametrize("command", ["down", "stop"])
def test_ending_a_missing_cluster_names_the_variable_that_selected_it(command, capsys):
    assert main([command]) == 0
    assert "PODWIRE_CLUSTER selects 'other'" in capsys.readouterr().err
    assert main([command, "--name", "other"]) == 0
    assert capsys.readouterr().err == ""
