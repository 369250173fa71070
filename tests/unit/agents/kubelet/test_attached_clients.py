"""What a client receives when it attaches to a running program."""

from __future__ import annotations

from podwire.agents.kubelet.container import MAX_MISSED_BYTES, Broadcast
from podwire.emulator.userland.shell.context import Buffer


def test_the_line_with_the_prompt_is_drawn_again_on_a_terminal() -> None:
    output = Broadcast(Buffer())
    for data in (b"/ # ls\r\nbin\r\n", b"/ ", b"# "):
        output.write(data)
    assert output.attach(redraws=True).get_nowait() == b"/ # "
    assert output.attach().empty()
    output.write(b"exit\r\n")
    assert output.attach(redraws=True).empty()


def test_the_first_client_of_an_interactive_program_misses_nothing() -> None:
    output = Broadcast(Buffer(), is_interactive=True)
    output.write(b"Server: 10.3.0.10\n")
    output.write(b"Name: web\n")
    first, second = output.attach(), output.attach()
    output.write(b"end\n")
    assert first.get_nowait() == b"Server: 10.3.0.10\nName: web\n"
    assert first.get_nowait() == second.get_nowait() == b"end\n"


def test_what_is_kept_for_the_first_client_has_a_limit() -> None:
    output = Broadcast(Buffer(), is_interactive=True)
    for _ in range(3):
        output.write(b"x" * MAX_MISSED_BYTES)
    kept = output.attach().get_nowait()
    assert kept == b"x" * MAX_MISSED_BYTES
