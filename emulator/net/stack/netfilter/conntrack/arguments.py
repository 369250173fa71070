"""Parses the command line of conntrack: the command, its filters and the output format."""

from __future__ import annotations

from dataclasses import dataclass, field
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import ip_version
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    ASSURED,
    DST_NAT,
    EXPECTED,
    SEEN_REPLY,
    SRC_NAT,
)
from podwire.emulator.net.stack.netfilter.conntrack.table import Event
from podwire.emulator.net.stack.netfilter.conntrack.tcp_states import TcpState
from podwire.emulator.net.stack.netfilter.extension import ParameterError
from podwire.emulator.net.stack.netfilter.iptables.lexer import (
    parse_masked,
    parse_network,
    parse_port,
    parse_protocol,
    parse_unsigned,
)
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection

    Test = Callable[[Connection], bool]

_COMMANDS: Final = {
    "--dump": "L",
    "--delete": "D",
    "--event": "E",
    "--flush": "F",
    "--count": "C",
    "--counter": "C",
    "--stats": "S",
    "--version": "V",
    "--help": "h",
}
_ALIASES: Final = {
    **{f"-{letter}": name for name, letter in _COMMANDS.items()},
    "-s": "--src",
    "--orig-src": "--src",
    "-d": "--dst",
    "--orig-dst": "--dst",
    "-r": "--reply-src",
    "-q": "--reply-dst",
    "-p": "--protonum",
    "--proto": "--protonum",
    "--orig-port-src": "--sport",
    "--orig-port-dst": "--dport",
    "-m": "--mark",
    "-j": "--any-nat",
    "-n": "--src-nat",
    "-g": "--dst-nat",
    "-f": "--family",
    "-o": "--output",
    "-u": "--status",
    "-e": "--event-mask",
}
_ADDRESSES: Final = {
    "--src": "original.src",
    "--dst": "original.dst",
    "--reply-src": "reply.src",
    "--reply-dst": "reply.dst",
}
_PORTS: Final = {
    "--sport": "original.sport",
    "--dport": "original.dport",
    "--reply-port-src": "reply.sport",
    "--reply-port-dst": "reply.dport",
}
_NAT: Final = ("--src-nat", "--dst-nat", "--any-nat")
# Options that exist only after -p with this protocol.
_OF_PROTOCOL: Final = {
    "--state": TCP,
    **dict.fromkeys(("--icmp-type", "--icmp-code", "--icmp-id"), ICMP),
    **dict.fromkeys(("--icmpv6-type", "--icmpv6-code", "--icmpv6-id"), ICMPV6),
}
_OPTIONS: Final = (
    *(*_ADDRESSES, *_PORTS, *_NAT, *_OF_PROTOCOL),
    *("--protonum", "--mark", "--family", "--output", "--status", "--event-mask"),
)
_NOT_EMULATED: Final = (
    *("-G", "--get", "-I", "--create", "-A", "--add", "-U", "--update", "-R", "--load-file"),
    *("-z", "--zero", "-t", "--timeout", "-w", "--zone", "--orig-zone", "--reply-zone"),
    *("-l", "--label", "--label-add", "--label-del", "-c", "--secmark", "-b", "--buffer-size"),
    *("--mask-src", "--mask-dst", "--tuple-src", "--tuple-dst", "-i", "--id"),
)
_STATUS: Final = {"ASSURED": ASSURED, "SEEN_REPLY": SEEN_REPLY, "EXPECTED": EXPECTED}
_EVENTS: Final = {
    "ALL": tuple(Event),
    "NEW": (Event.NEW,),
    "UPDATES": (Event.UPDATE,),
    "DESTROY": (Event.DESTROY,),
}


@dataclass(slots=True)
class Request:
    """A command line: ``command`` is its short option's letter, ``tests`` are by option."""

    command: str = ""
    tests: dict[str, Test] = field(default_factory=dict)
    output: set[str] = field(default_factory=set)
    events: tuple[Event, ...] = tuple(Event)

    def selects(self, connection: Connection) -> bool:
        """True if the connection passes all filters."""
        return all(test(connection) for test in self.tests.values())


def parse_request(argv: Sequence[str]) -> Request:
    """Parse the arguments after the program's name; raises ParameterError."""
    request, given, proto = Request(), [], 0
    words = list(argv)
    versions: set[int] = set()
    while words:
        word = words.pop(0)
        if word.startswith("--"):
            name, _, value = word.partition("=")
        elif word.startswith("-"):
            name, value = word[:2], word[2:]
        else:
            raise ParameterError(f"unknown type `{word}'")
        option = _ALIASES.get(name, name)
        if option in _NOT_EMULATED:
            raise ParameterError(f"option `{name}' is not emulated")
        if option in _COMMANDS and not value:
            _take_command(request, _COMMANDS[option], words)
            continue
        if option not in _OPTIONS or _OF_PROTOCOL.get(option, proto) != proto:
            raise ParameterError(f"unknown option `{word}'")
        if not value and words and not (option in _NAT and words[0].startswith("-")):
            value = words.pop(0)
        elif not value and option not in _NAT:
            raise ParameterError(f"option `{word}' requires an argument")
        given.append(option)
        if option == "--protonum":
            proto = parse_protocol(value)
        if option == "--output":
            formats, others = ("extended", "id", "timestamp"), ("xml", "save", "ktimestamp")
            request.output.update(_choices(value, formats, (*others, "labels", "userspace")))
        elif option == "--event-mask":
            request.events = tuple(e for name in _choices(value, _EVENTS) for e in _EVENTS[name])
        else:
            request.tests[option] = _test(option, value)
            versions.add(_version(option, value))
    if {4, 6} <= versions:
        raise ParameterError("mismatched address family")
    if not request.command:
        raise ParameterError("You need to supply a command")
    for option in given:
        commands = {"--event-mask": "E", "--family": "LDEF"}.get(option, "LDE")
        if request.command not in commands:
            raise ParameterError(f"Illegal option `{option}' with this command")
    return request


def _take_command(request: Request, letter: str, words: list[str]) -> None:
    if request.command:
        raise ParameterError("Can't specify more than one command")
    request.command = letter
    if words and words[0] in ("expect", "dying", "unconfirmed"):
        raise ParameterError(f"table `{words[0]}' is not emulated")
    if words and words[0] == "conntrack":
        words.pop(0)


def _choices(text: str, known: Collection[str], not_emulated: Collection[str] = ()) -> list[str]:
    """Resolve a list of words, which may be abbreviated and in either case."""
    found = []
    for word in text.split(","):
        names = [n for n in (*known, *not_emulated) if word and n.lower().startswith(word.lower())]
        if not names:
            raise ParameterError(f"Bad parameter `{word}'")
        if names[0] not in known:
            raise ParameterError(f"`{names[0]}' is not emulated")
        found.append(names[0])
    return found


def _version(option: str, value: str) -> int:
    """Return the IP version that an option selects; 0 for none."""
    if option == "--family":
        return 6 if value == "ipv6" else 4
    if option in _ADDRESSES:
        return 6 if ":" in value else 4
    return 0


def _address_test(text: str) -> Callable[[int], bool]:
    version = 6 if ":" in text else 4
    network, mask = parse_network(text, version)
    return lambda ip: ip & mask == network and ip_version(ip) == version


def _test(option: str, value: str) -> Test:
    if option in _ADDRESSES:
        address_of, is_wanted = attrgetter(_ADDRESSES[option]), _address_test(value)
        return lambda c: is_wanted(address_of(c))
    if option in _PORTS:
        port_of, port = attrgetter(_PORTS[option]), parse_port(value)
        return lambda c: port_of(c) == port and c.proto in (TCP, UDP)
    if option in _NAT:
        return _nat_test(option, value)
    if option == "--protonum":
        proto = parse_protocol(value)
        return lambda c: c.proto == proto
    if option == "--mark":
        mark, mask = parse_masked(value, "conntrack", "--mark")
        return lambda c: c.mark & mask == mark
    if option == "--family":
        if value not in ("ipv4", "ipv6"):
            raise ParameterError(f"`{value}' unsupported protocol")
        return lambda c: value == f"ipv{ip_version(c.original.src)}"
    if option == "--status":
        names = _choices(value, _STATUS, ("UNSET", "FIXED_TIMEOUT", "OFFLOAD", "HW_OFFLOAD"))
        bits = sum({_STATUS[name] for name in names})
        return lambda c: c.status & bits == bits
    if option == "--state":
        state = TcpState.__members__.get(value, TcpState.INVALID)
        if state >= TcpState.INVALID:
            raise ParameterError(f"unknown TCP state `{value}'")
        return lambda c: c.tcp_state == state
    number = parse_unsigned(value, 0, 0xFFFF if option.endswith("-id") else 0xFF)
    if number is None:
        raise ParameterError(f"Bad parameter `{value}'")
    if option.endswith("-id"):
        return lambda c: c.original.sport == number
    shift = 8 if option.endswith("-type") else 0
    return lambda c: c.original.dport >> shift & 0xFF == number


def _nat_test(option: str, value: str) -> Test:
    """-n and -g: translated at all, or translated to this ADDRESS[:PORT]."""
    if value.startswith("["):
        address, _, port_text = value[1:].removesuffix("]").partition("]:")
    else:
        address, _, port_text = (value, "", "") if value.count(":") > 1 else value.partition(":")
    has_address = _address_test(address) if address else lambda _: True
    port = parse_port(port_text) if port_text else None

    def source(c: Connection) -> bool:
        is_wanted = has_address(c.reply.dst) and port in (None, c.reply.dport)
        return bool(c.status & SRC_NAT) and is_wanted

    def destination(c: Connection) -> bool:
        is_wanted = has_address(c.reply.src) and port in (None, c.reply.sport)
        return bool(c.status & DST_NAT) and is_wanted

    if option == "--src-nat":
        return source
    if option == "--dst-nat":
        return destination
    return lambda c: source(c) or destination(c)
