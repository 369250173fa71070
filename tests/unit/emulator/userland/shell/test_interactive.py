"""Aliases and the history at a prompt; scripts/*.txt compare aliases with real shells."""

from __future__ import annotations

import pytest

from podwire.emulator.userland.shell.context import Console
from podwire.emulator.userland.shell.language.history import (
    MAX_HISTORY_CHARS,
    MAX_HISTORY_COMMANDS,
    History,
)
from podwire.emulator.userland.shell.run import run_command
from tests.support.programs.shells import make_context, run


async def typed(*lines: str, shell: str = "bash") -> tuple[str, str]:
    """Return the output and the errors of lines in a terminal that predefines ``say``."""
    context, out, err = make_context(stdin="".join(f"{line}\n" for line in lines).encode())

    async def ignore(prompt: str) -> None:
        pass

    context.send_prompt, context.console = ignore, Console({"say": "echo said"})
    await run_command(context, [shell])
    return out.text, err.text


async def test_only_interactive_shells_have_the_predefined_aliases() -> None:
    out, err = await typed("say a", "alias", "type say", "sh -c say", "echo say | sh")
    assert out == "said a\nalias say='echo said'\nsay is aliased to `echo said'\n"
    assert err == "sh: 1: say: not found\n" * 2


async def test_bash_scripts_do_not_expand_aliases_by_default() -> None:
    assert (await run("bash -c 'alias say=echo\nsay a'"))[0] == 127


async def test_listed_aliases_can_be_read_back() -> None:
    out, _ = await typed(
        """alias q="echo 'a  b'" """, "alias >/tmp/saved", "unalias -a", ". /tmp/saved", "q"
    )
    assert out == "a  b\n"


async def test_history_lists_complete_commands() -> None:
    out, err = await typed(
        *("true", "", "if true", "then :; fi", "history -c | cat", "history | grep -v history"),
        *("history 1", "history 0", "history -c", "history 9", "history x", "history -w"),
    )
    assert out == "    1  true\n    2  if true\nthen :; fi\n    5  history 1\n    1  history 9\n"
    assert err == "bash: history: x: numeric argument required\nbash: history: -w is not emulated\n"
    assert await run("true\nhistory") == (0, "", "")


def test_history_drops_its_oldest_commands() -> None:
    history = History(("old",) * MAX_HISTORY_COMMANDS).with_command("new")
    assert (len(history.commands), history.first) == (MAX_HISTORY_COMMANDS, 2)
    large = "x" * (MAX_HISTORY_CHARS - len("new"))
    assert history.with_command(large) == (("new", large), MAX_HISTORY_COMMANDS + 1)


async def test_only_the_completion_that_the_terminal_has_is_accepted() -> None:
    assert await typed("complete -o default -F __start_kubectl k") == ("", "")
    assert "has no effect" in (await typed("complete -F _helm helm"))[1]
    assert "has no effect" in (await run("complete -F __start_kubectl k"))[2]


DOUBLING = "".join(f"alias a{level}='a{level + 1};a{level + 1}'\n" for level in range(40))


@pytest.mark.parametrize(
    ("script", "message"),
    [
        (f"{DOUBLING}a0", "more than 1000 aliases in one command"),
        (f"{DOUBLING}echo $(a31) $(a31)", "more than 1000 aliases in one command"),
        ("alias a/b=c", "`a/b': invalid alias name"),
        ('alias a="$(seq 2000)"', "at most 4096 characters"),
        ("alias $(seq -f a%g=b 1001)", "more than 1000 aliases"),
        ("alias close='true) x'\necho $(close", "in an alias"),
        ("tee >(cat)", ">(…) is not emulated"),
        ("cat" + " <(true)" * 55, "more than 54 process substitutions"),
        ("cat <(head -c 3000000 /dev/zero)", "<(…) has more than 2097152 bytes"),
    ],
    ids=lambda text: text[:20],
)
async def test_bad_aliases_and_process_substitutions_are_rejected(
    script: str, message: str
) -> None:
    status, _, err = await run(script)
    assert status != 0
    assert message in err
