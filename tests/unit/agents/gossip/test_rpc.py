"""serf's RPC without a network: responses, streams, queries and rejected requests."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Any

import msgpack
import pytest

from podwire.agents.gossip.core.errors import GossipMessageError
from podwire.agents.gossip.core.events import UserEventReceived
from podwire.agents.gossip.core.serf.rpc import JOIN_TIMEOUT_S, RpcSession
from podwire.agents.gossip.core.tags import parse_tags
from tests.support.networks.gossip_members import FIRST_IP, GossipWorld

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.support.networks.gossip_members import Host


class Client:
    """Talks to the first member of a cluster."""

    def __init__(self, members: int = 1, *, greet: bool = True, keys: Sequence[bytes] = ()) -> None:
        self.world = GossipWorld(members, keys=keys, on_event=self._take_events)
        self.world.until(self.world.agree, 10)
        self.host = self.world.hosts[0]
        self.member = self.host.member
        self.session = RpcSession(self.member, lambda record: record.ip, lambda ip: ip)
        self.host.events.clear()
        self._seq = 0
        if greet:
            assert self.ask("handshake", {"Version": 1}) == [{"Seq": 1, "Error": ""}]

    def _take_events(self, host: Host) -> None:
        """Forward the first member's events to the session."""
        if host.number == 0 and hasattr(self, "session"):
            for _, event in host.events:
                self.session.event(event)
            host.events.clear()

    def wait(self, seconds: float) -> list[Any]:
        """Let time pass, and return the received messages."""
        self.world.run(seconds)
        self.session.handle_timer(now=self.world.now)
        return self.read()

    def ask(self, command: str, arguments: dict[str, Any] | None = None) -> list[Any]:
        """Send a request, and return all responses."""
        self._seq += 1
        data = msgpack.packb({"Command": command, "Seq": self._seq})
        if arguments is not None:
            data += msgpack.packb(arguments)
        self.session.receive_data(data, now=self.world.now)
        return self.read()

    def read(self) -> list[Any]:
        self.world.settle(self.host)
        unpacker = msgpack.Unpacker(raw=False)
        unpacker.feed(self.session.data_to_send())
        return list(unpacker)

    def error(self, command: str, arguments: dict[str, Any] | None = None) -> str:
        """The error of a request."""
        text: str = self.ask(command, arguments)[0]["Error"]
        return text


def test_requests_before_and_after_the_handshake() -> None:
    client = Client(greet=False)
    assert client.error("members") == "Handshake required"
    assert client.error("handshake", {"Version": 9}) == "Unsupported IPC version"
    assert client.error("handshake", {"Version": 1}) == ""
    assert client.error("handshake", {"Version": 1}) == "Handshake already performed"
    assert client.error("dance", {}) == "Unsupported command"
    assert client.error("event", {}) == "event: invalid request: 'Name'"
    assert client.error("respond", {"ID": 5}) == "No pending queries matching ID"
    assert client.error("stream", {"Type": "weather"}) == "Invalid event filter"


def test_members_are_filtered_by_regular_expressions() -> None:
    client = Client(3)
    _, answer = client.ask("members")
    first = answer["Members"][0]
    assert (first["Name"], first["Status"]) == ("node-0", "alive")
    assert first["Addr"] == FIRST_IP.to_bytes(4, "big")
    assert first["DelegateCur"] == 5
    _, answer = client.ask("members-filtered", {"Name": "node-[12]", "Status": "alive"})
    assert [member["Name"] for member in answer["Members"]] == ["node-1", "node-2"]
    assert "Failed to compile regex" in client.error("members-filtered", {"Name": "["})


def test_streams_deliver_the_requested_events_until_stopped() -> None:
    client = Client()
    assert client.error("stream", {"Type": "user:deploy, query"}) == ""
    for name in ("other", "deploy"):
        client.session.event(UserEventReceived(name, b"v2", 7))
    header, event = client.read()
    assert header == {"Seq": 2, "Error": ""}
    assert (event["Event"], event["Name"], event["LTime"]) == ("user", "deploy", 7)
    assert client.error("stop", {"Stop": 2}) == ""
    client.session.event(UserEventReceived("deploy", b"", 8))
    assert client.read() == []


def test_a_monitor_gets_what_was_logged_before_and_what_follows() -> None:
    client = Client()
    client.session.recent_lines = [("INFO", "before"), ("DEBUG", "detail")]
    assert client.error("monitor", {"LogLevel": "loud"}) == "Unknown log level: LOUD"
    assert client.ask("monitor", {"LogLevel": "info"})[2:] == [{"Log": "before"}]
    assert client.error("monitor", {"LogLevel": "info"}) == "Monitor already exists"
    client.session.log("DEBUG", "detail")
    client.session.log("ERR", "hello")
    assert client.read() == [{"Seq": 3, "Error": ""}, {"Log": "hello"}]


def test_a_query_gets_a_response_and_completes() -> None:
    client = Client()
    client.ask("stream", {"Type": "query"})
    answers = client.ask("query", {"Name": "uptime", "RequestAck": True, "Timeout": 10**9})
    assert answers[0] == {"Seq": 3, "Error": ""}
    ident = next(value["ID"] for value in answers if value.get("Event") == "query")
    assert {"Type": "ack", "From": "node-0", "Payload": b""} in answers
    answers = client.ask("respond", {"ID": ident, "Payload": b"3 days"})
    assert {"Type": "response", "From": "node-0", "Payload": b"3 days"} in answers
    assert client.error("respond", {"ID": ident, "Payload": b"4 days"}) == "response already sent"
    client.session.handle_timer(now=client.world.now + 1)
    assert client.read()[1]["Type"] == "done"


OLD, NEW = bytes(16), bytes(range(32))


def test_keys_change_on_all_members() -> None:
    client = Client(3, keys=[OLD])
    old, new = (base64.b64encode(key).decode() for key in (OLD, NEW))

    def change(command: str, key: str) -> tuple[str, Any]:
        assert client.ask(command, {"Key": key}) == []
        header, body = client.wait(2)
        assert body["NumNodes"] == body["NumResp"] == 3
        return header["Error"], body

    def keys() -> dict[str, int]:
        assert client.ask("list-keys") == []
        found: dict[str, int] = client.wait(2)[1]["Keys"]
        return found

    assert keys() == {old: 3}
    assert change("install-key", new)[0] == ""
    assert change("use-key", new)[0] == ""
    assert keys() == {old: 3, new: 3}
    assert change("remove-key", old)[0] == ""
    assert keys() == {new: 3}
    error, body = change("remove-key", new)
    assert error == "3/3 nodes reported failure"
    assert {*body["Messages"].values()} == {"removing the primary key is not allowed"}
    assert client.error("install-key", {"Key": "?"}) == "illegal base64 data"
    assert client.world.agree()


def test_without_encryption_there_are_no_keys() -> None:
    client = Client(2)
    client.ask("list-keys")
    header, body = client.wait(2)
    assert header["Error"] == "2/2 nodes reported failure"
    assert body["Messages"]["node-1"] == "Keyring is empty (encryption not enabled)"
    assert client.ask("stats")[1]["serf"]["encrypted"] == "false"


def test_a_join_without_a_response_fails() -> None:
    client = Client()
    assert client.ask("join", {"Existing": ["10.0.0.9"], "Replay": False}) == []
    client.session.handle_timer(now=client.world.now + JOIN_TIMEOUT_S)
    assert client.read() == [{"Seq": 2, "Error": "Failed to join: no response"}, {"Num": 0}]


def test_tags_that_describe_the_node_network_are_immutable() -> None:
    client = Client()
    assert client.error("tags", {"Tags": {"role": "db", "zone": "a"}}) == ""
    assert client.error("tags", {"DeleteTags": ["zone"]}) == ""
    assert parse_tags(client.member.own.meta) == {"role": "db"}
    assert "cannot be changed" in client.error("tags", {"DeleteTags": ["podcidr"]})
    assert "exceeds limit" in client.error("tags", {"Tags": {"long": "x" * 600}})


def test_a_users_tag_links_is_listed_but_is_no_link_report() -> None:
    client = Client()
    assert client.error("tags", {"Tags": {"links": "mine"}}) == ""
    assert "links" not in parse_tags(client.member.own.meta)
    _, found = client.ask("members-filtered", {"Tags": {"links": "mine"}})
    assert [each["Tags"] for each in found["Members"]] == [{"links": "mine"}]
    assert client.error("tags", {"DeleteTags": ["links"]}) == ""
    assert parse_tags(client.member.own.meta) == {}


@pytest.mark.parametrize("data", [b"\x01", b"\xc1", b"\x81\xa7Command\xa1x\x80", b"\x91" * 3000])
def test_an_invalid_request_closes_the_connection(data: bytes) -> None:
    with pytest.raises(GossipMessageError, match="serf RPC"):
        Client().session.receive_data(data, now=0.0)
