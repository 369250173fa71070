"""kuard's DNS queries, with replies as text."""

from __future__ import annotations

from typing import TYPE_CHECKING

import dns.exception
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rdataclass
import dns.rdatatype

from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf
from podwire.emulator.userland.dns.exchange import send_queries

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext

TIMEOUT_S = 2.0


class QueryError(Exception):
    """There is no such type or name, or no server answers."""


async def resolve(ctx: ContainerContext, kind: str, name: str) -> str:
    """The first reply with an answer, of the names in the search list and the name itself."""
    try:
        text = ctx.files.read("/etc/resolv.conf").decode("utf-8", "replace")
    except OSError:
        raise QueryError("open /etc/resolv.conf: no such file or directory") from None
    config = parse_resolv_conf(text)
    try:
        rdtype = dns.rdatatype.from_text(kind.upper())
    except dns.exception.DNSException:
        raise QueryError(f"Unknown DNS type: {kind}") from None
    names = [name or "."]
    if not names[0].endswith("."):
        names = [f"{name}.{domain}." for domain in config.search] + [f"{name}."]
    reply = None
    try:
        for each in names:
            query = dns.message.make_query(each, rdtype, id=ctx.rng.getrandbits(16))
            server = (config.nameservers[0], 53)
            (data,) = await send_queries(
                ctx.network, server, [query.to_wire()], tcp=False, timeout_s=TIMEOUT_S
            )
            reply = dns.message.from_wire(data)
            if reply.answer:
                break
    except (OSError, IndexError, dns.exception.DNSException) as error:
        raise QueryError(str(error) or "no server responded") from None
    assert reply is not None
    return _text(reply)


def _text(reply: dns.message.Message) -> str:
    """A message as Go's package ``dns`` prints it."""
    sections = (reply.answer, reply.authority, reply.additional)
    counts = [sum(map(len, section)) for section in sections]
    flags = dns.flags.to_text(reply.flags).lower()
    lines = [
        f";; opcode: {dns.opcode.to_text(reply.opcode())}, "
        f"status: {dns.rcode.to_text(reply.rcode())}, id: {reply.id}",
        f";; flags: {flags}; QUERY: {len(reply.question)}, ANSWER: {counts[0]}, "
        f"AUTHORITY: {counts[1]}, ADDITIONAL: {counts[2]}",
        "",
        ";; QUESTION SECTION:",
        *(f";{each.name}\tIN\t {dns.rdatatype.to_text(each.rdtype)}" for each in reply.question),
    ]
    for name, section in zip(("ANSWER", "AUTHORITY", "ADDITIONAL"), sections, strict=True):
        if section:
            lines += ["", f";; {name} SECTION:"]
        for rrset in section:
            kind = dns.rdatatype.to_text(rrset.rdtype)
            lines += [f"{rrset.name}\t{rrset.ttl}\tIN\t{kind}\t{data}" for data in rrset]
    return "\n".join([*lines, ""])
