"""What agnhost decides without a network: flags, addresses, peers."""

from __future__ import annotations

import contextlib
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.go.flags import FlagError
from podwire.emulator.net.addr import join_host_port, split_host_port
from podwire.emulator.userland.images.agnhost.core.close_wait import ClientOptions, read_options
from podwire.emulator.userland.images.agnhost.core.command_line import Flag, parse
from podwire.emulator.userland.images.agnhost.core.grpc_health import HealthConnection
from podwire.emulator.userland.images.agnhost.core.guest_store import (
    MAX_KEYS,
    GuestStore,
    GuestStoreError,
)
from podwire.emulator.userland.images.agnhost.core.netexec import (
    Dial,
    RequestError,
    datagram_response,
)
from podwire.emulator.userland.images.agnhost.core.peers import MAX_LOG, PeerState, endpoint_urls
from podwire.emulator.userland.images.agnhost.core.subcommands import NOT_BUILT
from podwire.emulator.userland.images.agnhost.program import SUBCOMMANDS
from podwire.etcd.core import grpc
from podwire.etcd.core.errors import Code
from podwire.etcd.core.http2.connection import DataReceived, HeadersReceived, Http2Connection
from podwire.etcd.core.http2.frames import PREFACE
from podwire.etcd.core.pb.health_pb2 import HealthCheckRequest, HealthCheckResponse

FLAGS = (
    Flag("port", 80, "", "p"),
    Flag("close", False, ""),
    Flag("wait", 0.0, "", "w"),
    Flag("name", "x", ""),
)


@pytest.mark.parametrize(
    "words",
    [
        ["--port", "90", "--close", "--wait=1m30s", "--name=", "a"],
        ["-p90", "--close=true", "-w", "90s", "a", "--name="],
        ["-p=90", "-v=2", "--close=1", "-w90s", "--name", "", "--", "a"],
    ],
)
def test_flags_have_the_forms_of_pflag(words: list[str]) -> None:
    options = parse(words, FLAGS)
    assert (options.number("port"), options.is_set("close")) == (90, True)
    assert (options.seconds("wait"), options.text("name")) == (90.0, "")
    assert options.operands == ("a",)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--prot=1"], "unknown flag: --prot"),
        (["-x"], "unknown shorthand flag: 'x' in -x"),
        (["--port"], "flag needs an argument: --port"),
        (
            ["-p", "a"],
            'invalid argument "a" for "-p, --port" flag: strconv.ParseInt: parsing "a": invalid '
            "syntax",
        ),
        (
            ["--close=maybe"],
            'invalid argument "maybe" for "--close" flag: strconv.ParseBool: parsing "maybe": '
            "invalid syntax",
        ),
    ],
)
def test_an_invalid_flag_is_reported_with_the_pflag_message(words: list[str], said: str) -> None:
    with pytest.raises(FlagError) as error:
        parse(words, FLAGS)
    assert str(error.value) == said


@given(st.lists(st.text("-=pw1s ", max_size=8), max_size=6))
def test_any_arguments_are_parsed_or_rejected(words: list[str]) -> None:
    with contextlib.suppress(FlagError):
        parse(words, FLAGS)


@given(
    st.dictionaries(
        st.sampled_from(("host", "port", "protocol", "request", "tries")),
        st.text("-udp019 ", max_size=6),
    )
)
def test_any_query_parses_as_a_dial_or_is_rejected(query: dict[str, str]) -> None:
    with contextlib.suppress(RequestError):
        dial = Dial.parse(query)
        assert dial.request == query["request"]
        assert 0 <= dial.port <= 65535


@given(st.binary(max_size=64))
def test_any_datagram_gets_a_response_or_a_log_line(data: bytes) -> None:
    answer, said = datagram_response(data, "web-0", "10.2.59.2:1")
    assert said or not (answer or data.decode("utf-8", "replace").strip())


def test_addresses_are_split_as_go_does() -> None:
    for host in ("", "web", "10.2.59.4", "fd00::1"):
        assert split_host_port(join_host_port(host, "80")) == (host, "80")
    for address in ("web", "fd00::1", "[fd00::1]"):
        with pytest.raises(ValueError, match="in address"):
            split_host_port(address)


def test_peers_pass_once_both_directions_are_known() -> None:
    state = PeerState("a", 2)
    assert state.status == "running"
    for name in ("a", "b"):
        state.reached(name)
        assert json.loads(state.write(json.dumps({"Source": name, "Dest": "x"}))) == {
            "Hostname": "a"
        }
    assert state.status == "pass"
    state.write("{")
    state.write("[]")
    for number in range(MAX_LOG + 3):
        state.note(str(number))
    shown = json.loads(state.shown())
    assert shown["Received"] == {"a": 1, "b": 1}
    assert len(shown["Errors"]) == 4
    assert len(shown["Log"]) == MAX_LOG
    late = PeerState("a", 2, still_contacting=False)
    assert late.status == "fail"


def test_endpoints_become_urls() -> None:
    subset = {"addresses": [{"ip": "10.2.0.3"}, {"ip": "10.2.0.2"}], "ports": [{"port": 80}]}
    assert endpoint_urls({"subsets": [subset]}) == ["http://10.2.0.2:80", "http://10.2.0.3:80"]
    assert endpoint_urls({}) == []


def test_options_of_runners_are_checked() -> None:
    options = read_options('{"remoteaddr": "a:1", "LeakConnection": true}', ClientOptions())
    assert options == ClientOptions("a:1", 0, 0, True)
    for text in ("", "[]", '{"TimeoutSeconds": "3"}', '{"TimeoutSeconds": true}'):
        with pytest.raises(ValueError, match="Invalid options JSON"):
            read_options(text, ClientOptions())


def test_the_guestbook_size_is_limited() -> None:
    store = GuestStore()
    for number in range(MAX_KEYS):
        store.set(str(number), "x")
    store.set("0", "y")
    with pytest.raises(GuestStoreError):
        store.set("one more", "x")


def check(server: HealthConnection, path: str, service: str) -> tuple[int | None, Code, str]:
    """Call on a new connection; return the status in the response, and the call's status."""
    client = Http2Connection(client=True)
    call = client.open_stream(grpc.request_block(path, "web"))
    question = HealthCheckRequest(service=service).SerializeToString()
    client.send_data(call, grpc.frame(question), end_stream=True)
    status, ended = None, (Code.UNKNOWN, "no answer")
    for _ in range(3):
        server.receive_data(client.data_to_send(), now=0.0)
        for event in client.receive_data(server.data_to_send(), now=0.0):
            if isinstance(event, DataReceived) and (message := grpc.single_message(event.data)):
                status = HealthCheckResponse.FromString(message).status
            elif isinstance(event, HeadersReceived):
                ended = grpc.parse_status(event.headers) or ended
    return status, *ended


def test_a_grpc_client_learns_the_health() -> None:
    health = {"": True, "ill": False}
    answers = {
        ("Check", ""): (HealthCheckResponse.SERVING, Code.OK, ""),
        ("Check", "ill"): (HealthCheckResponse.NOT_SERVING, Code.OK, ""),
        ("Check", "nosuch"): (None, Code.NOT_FOUND, "unknown service"),
        ("Watch", ""): (None, Code.UNIMPLEMENTED, "unimplemented"),
    }
    for (method, service), answer in answers.items():
        path = f"/grpc.health.v1.Health/{method}"
        assert check(HealthConnection(health.get), path, service) == answer


@given(st.binary(max_size=64))
def test_arbitrary_bytes_do_not_crash_the_grpc_server(data: bytes) -> None:
    for start in (b"", PREFACE):
        server = HealthConnection({}.get)
        server.receive_data(start + data, now=0.0)
        server.data_to_send()


def test_no_subcommand_is_both_implemented_and_listed_as_unsupported() -> None:
    assert not set(SUBCOMMANDS) & set(NOT_BUILT)
