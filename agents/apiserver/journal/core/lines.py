"""The format of the journal's file: one line for each entry, with a checksum.

A line has four columns with tabs between them, which JSON never contains: the CRC-32 of the rest,
the entry's other fields, and its two objects.  The first line has the number of dropped entries in
place of those three.  An optional second such line counts the entries that were lost because they
could not be saved.  A crash can cut a line off, so a reader skips whatever it cannot verify.
"""

from __future__ import annotations

import zlib
from typing import NamedTuple

from podwire.agents.apiserver.journal.core.entries import Address, Entry
from podwire.emulator.kube.apimachinery.objects import dump_json, parse_json


class Contents(NamedTuple):
    """A file's entries; ``dropped`` counts all lost ones, including the ``unsaved``."""

    entries: list[Entry]
    dropped: int
    unsaved: int


def line_of(entry: Entry) -> bytes:
    """Return the line of an entry."""
    head = {
        "time": entry.time,
        "actor": entry.actor,
        "address": list(entry.address),
        "version": entry.version,
        "fields": entry.fields,
        "is_partial": entry.is_partial,
        "is_replaced": entry.is_replaced,
    }
    if entry.held:
        head["held"] = list(entry.held)
    return _with_checksum(b"\t".join((dump_json(head), entry.before, entry.after)))


def file_of(contents: Contents) -> bytes:
    """Return the content of a whole file."""
    lines = [_with_checksum(b"%d" % (contents.dropped - contents.unsaved))]
    if contents.unsaved:
        lines.append(_with_checksum(b"%d" % contents.unsaved))
    lines += map(line_of, contents.entries)
    return b"".join(lines)


def _with_checksum(text: bytes) -> bytes:
    return b"%08x\t%b\n" % (zlib.crc32(text), text)


def parse_file(data: bytes) -> Contents:
    """Read a file; an unreadable entry counts as dropped."""
    entries, dropped, unsaved = [], 0, 0
    for index, line in enumerate(data.splitlines(keepends=True)):
        text = line.partition(b"\t")[2][:-1]
        if _with_checksum(text) != line:
            dropped += 1
        elif text.isdigit():
            dropped += int(text)
            if index == 1:
                unsaved = int(text)
        elif entry := _parse_entry(text):
            entries.append(entry)
        else:
            dropped += 1
    return Contents(entries, dropped, unsaved)


def _parse_entry(text: bytes) -> Entry | None:
    """Return None for a stored entry that is damaged or has an unknown format."""
    try:
        head, before, after = text.split(b"\t")
        fields = parse_json(head)
        fields["address"] = Address(*fields["address"])
        fields["held"] = tuple(fields.get("held", ()))
        return Entry(**fields, before=before, after=after)
    except ValueError, TypeError, KeyError:
        return None
