"""birdc on a node: the output of the real one."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.agents.bird.core.events import ProtocolLogged
from podwire.agents.bird.ctl.client import client_command
from podwire.agents.bird.ctl.core.completion import complete, help_text
from podwire.emulator.base.errors import UsageError
from tests.support.bgp.bgp_speakers import speaker_config
from tests.support.bgp.bird_ctl import controlled
from tests.support.programs.shells import make_context

if TYPE_CHECKING:
    from pathlib import Path

BANNER = "BIRD v0.3.3+birdv1.6.8 ready.\n"


@pytest.mark.parametrize(
    ("line", "sent"),
    [
        ("show protocols", "show protocols"),
        ("sh pro a Mesh", "show protocols all Mesh"),
        ("sh ro where  net = 10.0.0.0/8", "show route where  net = 10.0.0.0/8"),
        ("conf", "configure"),
        ("gr r", "graceful restart"),
        ("dis all", "disable all"),
        ("show route ?", "show route ?"),
    ],
)
def test_abbreviations_are_written_out(line: str, sent: str) -> None:
    assert complete(line) == sent


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("foo", "No such command. Press `?' for help."),
        ("", "No such command. Press `?' for help."),
        ("show", "No such command. Press `?' for help."),
        ("show foo", "No such command. Press `?' for help."),
        (
            "show sta",
            "Ambiguous command, possible expansions are:\n"
            "show status                                    Show router status\n"
            "show static [<name>]                           Show details of static protocol",
        ),
    ],
)
def test_other_commands_are_not_sent(line: str, text: str) -> None:
    with pytest.raises(UsageError) as refused:
        complete(line)
    assert str(refused.value) == text


def test_a_question_mark_lists_the_possible_completions() -> None:
    assert help_text("show protocols") == (
        'show protocols [<protocol> | "<pattern>"]      Show routing protocols\n'
        'show protocols all [<protocol> | "<pattern>"]  Show routing protocol details'
    )
    assert help_text("").startswith("quit  ")
    assert help_text("").endswith("Shut the daemon down for graceful restart")


async def test_log_messages_are_printed_while_the_client_waits_for_input(tmp_path: Path) -> None:
    config = speaker_config("10.0.0.1", [], ["192.168.1.0/26"])
    async with controlled(config, tmp_path) as control:
        ctx, out, _ = make_context(stdin=b"")
        ctx.stdin = asyncio.StreamReader()
        ctx.stdin.feed_data(b"echo all\n")
        command = client_command(tmp_path / "bird.ctl")
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            client = group.create_task(command.run(ctx, ["birdc"]))
            while out.text.count("bird> ") < 2:
                await asyncio.sleep(0)
            control.event(ProtocolLogged("Mesh", "hello"))
            while ">>> Mesh: hello" not in out.text:
                await asyncio.sleep(0)
            ctx.stdin.feed_data(b"show static\nquit\n")
        assert client.result() == 0
        assert "\n192.168.1.0/26 blackhole\nbird> quit\n" in out.text


async def test_the_client_prints_what_birdc_prints(tmp_path: Path) -> None:
    config = speaker_config("10.0.0.1", [], ["192.168.1.0/26"])
    async with controlled(config, tmp_path):

        async def birdc(*argv: str, stdin: bytes | None = None) -> tuple[int, str, str]:
            ctx, out, err = make_context(stdin=stdin)
            command = client_command(tmp_path / "bird.ctl")
            return await command.run(ctx, ["birdc", *argv]), out.text, err.text

        route = "192.168.1.0/26 blackhole\n"
        assert await birdc("show", "static") == (0, f"{BANNER}{route}", "")
        assert await birdc("-s", "/var/run/calico/bird.ctl", "sh", "stati") == (
            0,
            f"{BANNER}{route}",
            "",
        )
        assert await birdc("-v", "show", "static") == (0, f"0001 {BANNER}1009-{route}", "")
        assert await birdc("-r", "disable", "all") == (
            0,
            f"{BANNER}Access restricted\nAccess denied\n",
            "",
        )
        assert await birdc(stdin=b"show static\nfoo\nquit\n") == (
            0,
            f"{BANNER}bird> show static\n{route}bird> foo\n"
            "No such command. Press `?' for help.\nbird> quit\n",
            "",
        )
        assert await birdc("-s", "/nope") == (
            1,
            "",
            "Unable to connect to server control socket (/nope): No such file or directory\n",
        )
        assert await birdc("-x") == (
            1,
            "",
            "birdc: invalid option -- 'x'\nUsage: birdc [-s <control-socket>] [-v] [-r] [-l]\n",
        )
