"""The help's overview, and the responses to unknown subcommands."""

from __future__ import annotations

import contextlib
import io
import re
import string

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from podwire.cli.main import main
from podwire.cli.overview import subcommands
from podwire.cli.suggestions import for_unknown_subcommand
from tests.support.effort import examples

DESTRUCTIVE = (
    *("down", "stop", "crash", "poweroff", "hang", "slow", "cut", "impair", "incident", "reset"),
    *("rm", "remove", "delete"),
)


def error_of(*words):
    with contextlib.redirect_stderr(io.StringIO()) as err:
        try:
            code = main([*words])
        except SystemExit as ended:
            code = ended.code
    assert code == 2
    return err.getvalue()


@st.composite
def typos(draw):
    word = draw(st.sampled_from((*DESTRUCTIVE, *subcommands())))
    at = draw(st.integers(0, len(word)))
    inserted = draw(st.text(string.ascii_letters, max_size=2))
    return word[:at] + inserted + word[at + draw(st.integers(0, 2)) :]


@given(typos() | st.text(string.ascii_lowercase, min_size=1, max_size=8))
@example("graph")
@example("DOWN")
@example("rest")
def test_no_typo_is_answered_with_a_destructive_subcommand(word):
    suggested = re.findall(r"'(?:podwire )?(\w+)", for_unknown_subcommand(word))
    assert not {*suggested} & {*DESTRUCTIVE}


@pytest.mark.parametrize("command", ["images", "nodes", "machines", "kind"])
@settings(max_examples=examples(32))
@given(word=typos())
@example(word="rmi")
@example(word="remov")
@example(word="delet")
def test_no_nested_typo_is_answered_with_a_destructive_action(command, word, tmp_path_factory):
    assume(word and word not in (*DESTRUCTIVE, *subcommands(), "ls", "add", "get"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PODWIRE_HOME", str(tmp_path_factory.getbasetemp() / "no-home"))
        suggested = re.findall(r"(?:mean|meant) '(?:podwire \w+ )?(\w+)", error_of(command, word))
    assert not {*suggested} & {*DESTRUCTIVE}


@pytest.mark.parametrize(
    ("word", "advice"),
    [
        ("ls", "'podwire list'"),
        ("dashboard", "'podwire ui'"),
        ("graph", "'podwire ui'"),
        ("create", "'podwire up'"),
        ("delete", "'podwire help down'"),
        ("destroy", "'podwire help down'"),
        ("get", "'podwire kubectl get'"),
        ("apply", "'podwire kubectl apply'"),
        ("Status", "did you mean 'status'?"),
    ],
)
def test_commands_of_other_tools_get_advice(word, advice):
    assert advice in error_of(word)


def test_without_arguments_the_first_steps_are_shown():
    steps = re.findall(r"^  (\S.*?) +#", error_of(), re.MULTILINE)
    assert steps == ["podwire up --detach", 'eval "$(podwire env)"', "podwire kubectl get nodes"]


def test_the_help_lists_each_subcommand_once_under_its_task(capsys):
    with pytest.raises(SystemExit):
        main(["--help"])
    sections = re.findall(r"^([A-Z].*):\n((?:  .*\n)+)", capsys.readouterr().out, re.MULTILINE)
    groups = {title: re.findall(r"^  (\w+)", text, re.MULTILINE) for title, text in sections}
    assert {"up", "list", "down"} <= {*groups["The emulator - run a cluster"]}
    parts = list(dict.fromkeys(title.partition(" - ")[0] for title in groups))
    assert parts[:3] == ["The emulator", "The programs inside it", "The tools on top"]
    groups.pop("From other packages", None)
    assert [name for names in groups.values() for name in names] == [*subcommands()]
