"""Any DNS message, Corefile or etcd request is handled, or rejected with an error message."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from typing import TYPE_CHECKING, Any, Final

import dns.message
from google.protobuf.descriptor import FieldDescriptor
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.userland.dns.core.codec import Codec
from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.message import NoReplyError, encode_query, parse_reply
from podwire.etcd.core.errors import EtcdError
from podwire.etcd.server.config import EtcdConfig
from podwire.etcd.server.member import Member
from podwire.etcd.server.services import Services
from tests.property.apiserver.test_manifests import damaged
from tests.support.effort import examples
from tests.support.net.dns_server import CLIENT, KUBERNETES, NOW, NameServer
from tests.support.strategies import UNICODE

if TYPE_CHECKING:
    from google.protobuf.message import Message

NAMES: Final = ("web.default.svc.cluster.local", "1.0.3.10.in-addr.arpa", ".", "a" * 63 + ".b")
KINDS: Final = ("A", "AAAA", "SRV", "PTR", "ANY", "SOA", "AXFR", "TXT", "OPT")
QUERIES: Final = tuple(
    dns.message.make_query(name, kind, use_edns=edns, want_dnssec=edns == 0).to_wire()
    for name in NAMES
    for kind in KINDS
    for edns in (-1, 0)
)
# A pointer to itself, lengths beyond the end, a zone transfer, an option without a value.
DNS_PIECES: Final = (b"\xc0\x0c", b"\x3f", b"\xff", b"\0", b"\0\xfc\0\1", b"\0\x0a\0\x08")


@settings(max_examples=examples(200))
@given(damaged(QUERIES, DNS_PIECES))
def test_a_damaged_query_is_answered_or_ignored(data: bytes) -> None:
    server, codec = NameServer(), Codec()
    server.add_service("web", "10.3.0.1")
    try:
        request = codec.parse(data, CLIENT, NOW)
    except NoReplyError:
        return
    if isinstance(request, bytes):
        assert request[:2] == data[:2]
        return
    handling = server.server.ports["::", 53].answer(request)
    try:
        exchange = next(handling)
        while True:
            encode_query(exchange.request)
            exchange = handling.send(parse_reply(data, exchange.request))
    except StopIteration as done:
        codec.encode(request, done.value)


COREFILES: Final = (
    KUBERNETES.encode(),
    b""".:53 {
    errors
    hosts /etc/coredns/hosts { 10.0.0.1 a.b
        fallthrough }
    rewrite name regex (.*)\\.a\\.b {1}.default.svc.cluster.local answer auto
    template IN A c.d { match ^x
        answer "{{ .Name }} 60 IN A 1.2.3.4" }
    forward . 8.8.8.8 { max_fails 2
    }
    cache 30 { success 100 10 }
    acl { block type ANY net 10.0.0.0/8 }
}
(snippet) { log }
b.c example.org:1053 { import snippet
    loop }
""",
)
COREFILE_PIECES: Final = (
    *(b"{", b"}", b'"', b"\n", b"\\", b"{$A}", b"#", b"import x", b"import snippet", b":99999"),
    *(b"reload 1s", b"-1", b"10.0.0.0/33", b"::/0", b"(", b")", b"*", b"1h", b"\xff", b"{{"),
)


FILES: Final = {"/etc/coredns/hosts": "10.0.0.1 a.b\n", "x": "errors\n"}


@settings(max_examples=examples(200))
@given(damaged(COREFILES, COREFILE_PIECES))
def test_a_damaged_corefile_is_served_or_rejected(data: bytes) -> None:
    with contextlib.suppress(CorefileError):
        server = NameServer(data.decode("utf-8", "replace"), files=FILES)
        for _, port in server.server.ports:
            for name in NAMES:
                server.ask(name, "A", port=port)


def messages(kind: type[Message], depth: int = 3) -> st.SearchStrategy[Message]:
    """Messages with a few of their fields; numbers are of any size."""

    def values(field: FieldDescriptor) -> st.SearchStrategy[Any]:
        match field.cpp_type:
            case FieldDescriptor.CPPTYPE_MESSAGE:
                return messages(field.message_type._concrete_class, depth - 1)
            case FieldDescriptor.CPPTYPE_ENUM:
                return st.integers(-1, 9)
            case FieldDescriptor.CPPTYPE_BOOL:
                return st.booleans()
            case FieldDescriptor.CPPTYPE_STRING if field.type != FieldDescriptor.TYPE_BYTES:
                return st.sampled_from(["", "root", "a", "\0"]) | st.text(UNICODE, max_size=4)
            case FieldDescriptor.CPPTYPE_STRING:
                return st.sampled_from([b"", b"\0", b"a", b"b", b"\xff"]) | st.binary(max_size=4)
            case FieldDescriptor.CPPTYPE_UINT32 | FieldDescriptor.CPPTYPE_UINT64:
                return st.integers(0, 5) | st.just((1 << 32) - 1)
            case FieldDescriptor.CPPTYPE_INT32:
                return st.integers(-2, 5) | st.sampled_from([-(1 << 31), (1 << 31) - 1])
        return st.integers(-2, 9) | st.sampled_from([-(1 << 63), (1 << 63) - 1, 1 << 40])

    def build(fields: dict[str, Any]) -> Message:
        return kind(**fields)

    fields = {
        field.name: st.lists(values(field), max_size=2) if field.is_repeated else values(field)
        for field in kind.DESCRIPTOR.fields
        if depth or field.message_type is None
    }
    if not fields:
        return st.just(kind())
    names = st.lists(st.sampled_from(sorted(fields)), max_size=4, unique_by=oneof(kind))
    some = names.flatmap(lambda each: st.fixed_dictionaries({name: fields[name] for name in each}))
    return some.map(build)


def oneof(kind: type[Message]) -> Any:
    """Of several fields in a oneof there is one."""

    def key(name: str) -> str:
        group = kind.DESCRIPTOR.fields_by_name[name].containing_oneof
        return name if group is None else f"oneof {group.name}"

    return key


def test_any_request_to_etcd_is_answered_or_rejected() -> None:
    loop = asyncio.new_event_loop()
    env = RoleEnv(real_clock(), random.Random(1), logging.getLogger("etcd"), lambda _: None)
    config = EtcdConfig(durability="memory")
    methods = Services(Member(config, env, loop)).unary
    known = {path: each for path, each in methods.items() if "Auth" not in path}
    calls = st.sampled_from(sorted(known)).flatmap(
        lambda path: st.tuples(st.just(path), messages(known[path].request))
    )

    @settings(max_examples=examples(60))
    @given(st.lists(calls, min_size=1, max_size=8))
    def check(scenario: list[tuple[str, Message]]) -> None:
        services = Services(Member(config, env, loop))
        for path, request in scenario:
            method = services.unary[path]
            again = method.request.FromString(request.SerializeToString())
            with contextlib.suppress(EtcdError):
                method.call(again)

    try:
        check()
    finally:
        loop.close()
