"""The order, the selection and the wording of the messages in a report."""

import asyncio
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base import linux
from podwire.emulator.net.wire.tcp import ACK
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment
from podwire.testing.journal import Journal
from podwire.testing.messages.entries import Entry, entries_of
from podwire.testing.messages.history import History, Loss, Message
from podwire.testing.messages.lookups import Lookups
from podwire.testing.messages.pods import Pod
from podwire.testing.messages.selection import (
    MAX_ENTRIES,
    folded,
    select,
    with_single_gaps_filled,
)
from podwire.testing.messages.streams import End, Streams
from podwire.testing.messages.text import complete_lines, short_lines
from podwire.testing.messages.timescale import Block, Timescale

NAMES = {"10.0.0.1": "service/db"}


class Run:
    """A history that is written by hand."""

    def __init__(self, limit: int = 1000) -> None:
        self.at = 0.0
        self.spans: list[list[float]] = []
        self.history = History(lambda: self.at, self.spans, limit)
        self.pods = {name: Pod(name, self.history) for name in ("a", "b", "db")}
        for pod in self.pods.values():
            pod.set_state("main", "running")
        self.history.changes.clear()
        self.streams = Streams(self.history)

    def send(self, sender: str, text: str, receiver: str = "db") -> Message:
        message = Message(sender, receiver, text, self.history.now())
        self.history.add(message)
        return message

    def deliver(self, message: Message) -> None:
        self.pods[message.receiver].deliver(message)

    def timely(self, sender: str, text: str, receiver: str = "db") -> None:
        self.deliver(self.send(sender, text, receiver))
        self.at += 0.01

    def fault(self, lasts_s: float) -> None:
        self.spans.append([self.at, self.at + lasts_s])
        self.history.add_mark(self.at, "fault: cut", begins_fault=True)

    def connect(self, name: str = "a", first_seq: int = 100) -> tuple[End, End]:
        client = self.streams.connect(self.pods[name], "10.0.0.1", 80, first_seq)
        server = self.streams.accept(self.pods["db"], first_seq, 5000)
        assert server is not None
        client.established()
        return client, server

    def entries(self) -> list[Entry]:
        return entries_of(self.history, [], lambda ip, _: NAMES.get(ip, ""))

    def lines(self) -> list[str]:
        lines, _ = short_lines(self.entries(), Timescale(0))
        return [" ".join(line.split()) for line in lines]


def carry(sender: End, receiver: End, data: bytes) -> None:
    sender.written(data)
    receiver.received(len(data))


def test_a_handshake_gets_no_cause_from_what_happens_after_its_failure() -> None:
    run = Run()
    run.fault(1)
    client = run.streams.connect(run.pods["a"], "10.0.0.1", 80, 100)
    run.streams.handshake_dropped(100, Loss("cut", "ARP"))
    run.at = 0.5
    client.ended(0)
    run.streams.handshake_dropped(100, Loss("in the same instant"))
    run.at = 1
    run.streams.handshake_dropped(100, Loss("the client's port is closed"))
    assert run.lines()[-1] == (
        "! waits for ARP, which was dropped (cut); dropped (in the same instant); "
        "failed: the client stopped waiting"
    )


@pytest.mark.parametrize(("there_s", "back_s", "is_late"), [(0.1, 0.13, True), (0.1, 0.15, False)])
def test_the_only_handshake_is_late_after_two_round_trips(
    there_s: float, back_s: float, is_late: bool
) -> None:
    run = Run()
    client = run.streams.connect(run.pods["a"], "10.0.0.1", 80, 100)
    server = run.streams.accept(run.pods["db"], 100, 5000)
    assert server is not None
    run.at = 0.5
    client.established()
    for sender, receiver, transit_s in ((client, server, there_s), (server, client, back_s)):
        sender.written(b"x")
        run.at += transit_s
        receiver.received(1)
    assert any("connected 0.500s after" in entry.note for entry in run.entries()) is is_late


def test_a_lookup_has_no_losses_of_other_lookups() -> None:
    run = Run()
    lookups = Lookups(run.history)
    run.fault(9)
    for number, (run.at, pod, label, cause) in enumerate(
        [
            (0, "a", b"db", "of an earlier lookup"),
            (1, "b", b"db", "of another pod"),
            (1, "a", b"web", "of another name"),
            (1, "a", b"DB", "cut"),
        ]
    ):
        question = bytes([len(label)]) + label + b"\x07default\0"
        query, reply = (bytes([0, number, flags]) + bytes(9) + question for flags in (1, 0x81))
        lookups.sent(run.pods[pod], query)
        lookups.dropped(reply, Loss(cause))
        lookups.sent(run.pods[pod], query)
    lookups.dropped(b"", Loss("of no query"))
    lookups.ended(run.pods["a"], "db", 0.5, "")
    run.at = 6
    lookups.ended(run.pods["a"], "db.default", 5, "")
    assert run.lines()[1:] == [
        "+6.000s a → DNS lookup of db.default succeeds after 5.000s",
        "! dropped (cut)",
    ]


def test_a_dropped_write_is_followed_across_the_wrap_of_sequence_numbers() -> None:
    run = Run()
    client, server = run.connect(first_seq=SEQ_MASK - 2)
    carry(client, server, b"hello")
    run.at = 1
    run.fault(1)
    client.written(b"late")
    segment = Segment(3, 0, ACK, 0, b"late")
    for run.at in (1, 1.2, 1.6):
        client.transmitted(segment)
        run.streams.data_dropped(3, 4, Loss("cut"))
    run.streams.data_dropped(7, 4, Loss("the drop of another connection"))
    run.timely("b", "early")
    run.at = 3
    server.received(3)
    run.at = 4
    server.received(1)
    assert run.lines() == [
        "+0.000s a → db hello",
        "+1.000s == fault: cut",
        "+1.000s a → db late",
        "! #1 dropped (cut)",
        "+1.600s b → db early",
        "+4.000s a → db late",
        "! #1 delivered 3.000s after it was sent, with 2 retransmissions; "
        "OVERTAKEN by 1 later message from b",
    ]


def test_only_an_immediate_reply_joins_its_request() -> None:
    run = Run()
    client, server = run.connect()
    client.written(b"PUT /x HTTP/1.1\r\n\r\n")
    client.written(b"1")
    server.received(20)
    carry(server, client, b"HTTP/1.1 200 OK\r\n\r\n")
    carry(client, server, b"GET /x?wait HTTP/1.1\r\n\r\n")
    run.timely("b", "SET x 2")
    run.at = 0
    carry(server, client, b"HTTP/1.1 200 OK\r\n\r\n2")
    carry(client, server, b"slow")
    run.at = 1
    carry(server, client, b"done")
    assert [line.split(" ", 1)[1] for line in run.lines()] == [
        "a → db PUT /x 1 ⇒ 200 OK",
        "a → db GET /x?wait",
        "b → db SET x 2",
        "db → a 200 OK 2 (reply to GET /x)",
        "a → db slow",
        "db → a done",
    ]


def test_failed_connections_and_the_clusters_own() -> None:
    run = Run()
    run.streams.connect(run.pods["a"], "10.0.0.1", 80, 1).ended(linux.ECONNREFUSED)
    run.streams.connect(run.pods["a"], "10.96.0.1", 443, 2).ended(linux.ECONNREFUSED)
    to_api_server = run.streams.connect(run.pods["a"], "10.96.0.1", 443, 3)
    to_api_server.established()
    to_api_server.written(b"watch")
    assert run.streams.accept(run.pods["db"], 4, 0) is None  # a probe
    client, server = run.connect()
    server.closed()
    client.written(b"too late")
    client.ended(linux.ECONNRESET)
    assert run.lines() == [
        "+0.000s a → service/db connect to port 80",
        "! failed: connection refused",
        "+0.000s a → db too late",
        "! never delivered: db has closed the connection",
        "+0.000s a → db socket error: connection reset by peer",
    ]


def test_a_frozen_pod_that_is_killed_never_reads() -> None:
    run = Run()
    run.fault(1)
    run.pods["db"].set_state("main", "frozen")
    run.timely("a", "x")
    run.pods["db"].set_state("main", 137)
    run.pods["db"].set_state("main", "running")
    assert run.lines()[2:] == [
        "! #1 waits in the socket while db is frozen",
        "+0.010s == db exits with code 137",
        "+0.010s a → db x",
        "! #1 never read",
        "+0.010s == db restarts",
    ]


def test_a_message_fails_only_after_the_fault_that_is_the_cause() -> None:
    run = Run()
    client, server = run.connect()
    server.written(b"reply")
    run.at = 0.001
    client.closed()
    run.fault(1)
    assert run.lines() == [
        "+0.000s db → a reply",
        "! #1 in transit",
        "+0.001s == fault: cut",
        "+0.001s db → a reply",
        "! #1 never delivered: a has closed the connection",
    ]


def test_a_long_preview_keeps_its_end_and_is_whole_in_the_complete_list() -> None:
    run = Run()
    body = f'{{"resource": "{"x" * 200}", "holder": "a"}}'
    carry(*run.connect(), body.encode())
    (line,), is_complete = short_lines(run.entries(), Timescale(0))
    assert re.search(r'  \{"resource": "x+…x+", "holder": "a"}$', line)
    assert len(line) < 100
    assert not is_complete
    assert complete_lines(run.entries(), Timescale(0))[0].endswith(body)


def test_a_time_that_rounds_to_zero_is_not_negative() -> None:
    scale = Timescale(0, (Block(1, "chaos", 1),))
    assert [scale.format(at) for at in (0.9999, 0.999)] == ["+0.000s", "-0.001s"]


def test_the_usual_latency_of_a_link_is_not_late() -> None:
    run = Run()
    for text, transit_s in (("usual", 0.1), ("same", 0.11), ("slow", 0.3)):
        if text == "same":
            run.at += 1
            run.fault(10)
        message = run.send("a", text)
        run.at += transit_s
        run.deliver(message)
    notes = {each.text: each.note for each in run.entries() if each.note}
    assert notes == {"slow": "delivered 0.300s after it was sent"}


def test_cycles_are_folded_but_not_across_a_single_message_or_a_fault() -> None:
    run = Run()
    for text in "xyxyxy" + "1z2z3":
        run.timely("a", text)
    run.fault(0)
    run.timely("a", "3")
    found = [(each.text, each.repeats) for each in folded(run.entries())]
    assert found[:2] == [("x", 3), ("y", 3)]
    assert found[2:] == [(text, 1) for text in (*"1z2z3", "fault: cut", "3")]


def test_the_decisive_messages_outlast_noise_and_the_limit_of_the_history() -> None:
    run = Run(limit=800)

    def noise(count: int) -> None:
        for number in range(count):
            run.timely("b", f"heartbeat {number}")

    noise(500)
    run.timely("a", "acquire")
    noise(20)
    run.fault(2)
    late = run.send("a", "write 1")
    late.add_loss(Loss("cut"))
    noise(30)
    run.timely("b", "acquire")
    noise(30)
    run.timely("b", "write 2")
    noise(30)
    run.deliver(late)
    noise(3000)
    lines = run.lines()
    decisive = [line.split(" ", 1)[1] for line in lines if re.search("acquire|write", line)]
    assert decisive == [
        "a → db acquire",
        "a → db write 1",
        "b → db acquire",
        "b → db write 2",
        "a → db write 1",
    ]
    assert len(run.history.messages) <= 800
    assert len(lines) <= 50
    shown = sum("→" in line for line in lines) - 1
    assert lines[-1] == f"{3614 - shown} of 3614 messages omitted."
    assert sum(int(line.split()[1]) for line in lines if line.startswith("…")) == 3614 - shown


def test_a_flood_of_failures_leaves_room_for_another() -> None:
    run = Run()
    run.fault(100)
    for number in range(200):
        run.send("a", "the commit" if number == 100 else f"ping {number}").add_loss(Loss("cut"))
    assert "the commit" in {each.text for each in select(run.entries())}


def word(number: int) -> str:
    """Return a text whose shape differs from that of any other number."""
    return "".join("ghijklmnop"[int(digit)] for digit in str(number))


def test_the_selection_fills_its_limit_and_prefers_an_overtaken_message() -> None:
    run = Run()
    run.timely("a", "read")
    late = run.send("a", "write")  # it is still on its way when the fault begins
    run.at += 1
    run.fault(100)
    run.timely("b", "overtaker")
    run.deliver(late)
    for number in range(100):
        run.send("b", word(number)).add_loss(Loss("cut"))
    chosen = [each.text for each in select(run.entries(), limit=8)]
    assert len(chosen) == 8
    assert chosen.count("write") == 2
    assert {"read", "overtaker"} <= set(chosen)


def test_many_faults_leave_room_for_messages() -> None:
    run = Run()
    run.fault(100)
    run.send("a", "the commit").add_loss(Loss("cut"))
    for number in range(100):
        run.at += 0.1
        run.history.add_mark(run.at, f"fault: {word(number)}", begins_fault=True)
    assert {"the commit", "fault: cut"} <= {each.text for each in select(run.entries())}


def test_healthy_traffic_is_omitted_although_there_is_room_except_for_another_status() -> None:
    run = Run()
    run.fault(0)
    for number in range(100):
        run.timely("db", f"{503 if number == 50 else 200} item {number}", "a")
    chosen = {each.text for each in select(run.entries())}
    assert {"200 item 0", "503 item 50", "200 item 99"} <= chosen
    assert len(chosen) < 10


def test_only_a_gap_of_one_entry_is_filled() -> None:
    run = Run()
    for text in "uvwxyz":
        run.timely("a", text)
    entries = run.entries()
    filled = with_single_gaps_filled(entries, {each for each in entries if each.text in "uwz"})
    assert {each.text for each in filled} == set("uvwz")


def test_a_cycle_keeps_its_exact_end_before_a_fault() -> None:
    run = Run()
    for text in "xyxyxy":
        run.timely("a", text)
    run.fault(1)
    run.timely("a", "z")
    found = [(each.text, each.repeats) for each in folded(run.entries())]
    assert found[:4] == [("x", 2), ("y", 2), ("x", 1), ("y", 1)]


def test_a_message_that_never_arrives_overtakes_nothing() -> None:
    run = Run()
    late = run.send("a", "first")
    run.send("b", "second").add_loss(Loss("cut"))
    run.at = 1
    run.deliver(late)
    assert not any("OVERTAKEN" in line for line in run.lines())


def test_a_server_notices_a_reset_unless_its_client_has_closed() -> None:
    run = Run()
    for name in ("a", "b"):
        client, server = run.connect(name)
        if name == "a":
            client.closed()
        server.written(b"unread")
        server.ended(linux.ECONNRESET)
        client.ended(0)
    errors = [line for line in run.lines() if "socket error" in line]
    assert errors == ["+0.000s db → b socket error: connection reset by peer"]
    assert not run.streams.waiting


ACTIONS = st.tuples(
    st.sampled_from(["send", "timely", "deliver", "drop", "fault", "wait"]), st.integers(0, 5)
)


@given(st.lists(ACTIONS, max_size=120))
def test_any_history_is_listed_causally_and_completely(actions: list[tuple[str, int]]) -> None:
    run = Run()
    in_flight: list[Message] = []
    for number, (action, choice) in enumerate(actions):
        sender, receiver = ("a", "b", "db")[choice % 3], ("db", "a")[choice % 2]
        if action == "send":
            in_flight.append(run.send(sender, f"m{number}", receiver))
        elif action == "timely":
            run.timely(sender, f"m{number}", receiver)
        elif action == "fault":
            run.fault(choice)
        elif action == "wait":
            run.at += choice / 100
        elif in_flight and action == "drop":
            in_flight[choice % len(in_flight)].add_loss(Loss("cut"))
        elif in_flight:
            run.deliver(in_flight.pop(choice % len(in_flight)))
    entries, messages = run.entries(), run.history.messages
    times = [each.moment.at for each in entries]
    assert times == sorted(times)
    assert sum(each.count for each in entries) == len(messages)
    places = {m: [i for i, each in enumerate(entries) if each.text == m.text] for m in messages}
    for cause in messages:
        assert entries[places[cause][0]].count == 1  # the sending comes first
        for effect in messages:
            if cause.delivered and cause.delivered.tick < effect.sent.tick:
                assert places[cause][-1] < places[effect][0]
    chosen = select(entries)
    assert len(chosen) <= MAX_ENTRIES
    assert all(each.partner in chosen for each in chosen if each.partner)


def test_times_count_from_the_latest_block() -> None:
    first, second = Block(110, "chaos", 1), Block(120, "chaos", 2)
    assert Timescale(100).format(101.26) == "+1.3s"
    assert Timescale(100).format(99) == "+0.0s"
    assert Timescale(100, (first,)).format(111.35) == "+1.350s"
    assert Timescale(100, (first,)).format(108) == "-2.000s"
    several = Timescale(100, (first, second))
    found = [several.format(at) for at in (109, 119, 120)]
    assert found == ["chaos 1 -1.000s", "chaos 1 +9.000s", "chaos 2 +0.000s"]


def test_a_schedule_inside_chaos_is_no_origin() -> None:
    async def main() -> list[tuple[str, int]]:
        journal = Journal()
        with journal.block("chaos"), journal.block("schedule"):
            pass
        with journal.block("schedule"), journal.block("chaos"):
            pass
        return [(each.method, each.number) for each in journal.timescale(0).blocks]

    assert asyncio.run(main()) == [("chaos", 1), ("schedule", 1), ("chaos", 2)]
