"""The choice of a server and a location, whose cost does not grow with their number."""

from __future__ import annotations

import sys
from typing import Any

from podwire.emulator.base.patterns import Pattern
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.site import NginxSite
from podwire.emulator.userland.shell.files import MemoryFiles

ADDRESS = ("10.2.0.5", 80)


def site_of(servers: str, warnings: list[str]) -> NginxSite:
    text = f"events {{ }} http {{ {servers} }}"
    files = MemoryFiles(lambda: 0.0, files={"/nginx.conf": (text.encode(), 0.0)})
    config = load(files, "/nginx.conf", Pattern, prefix="/", extra="", warn=warnings.append)
    return NginxSite(config, {}, files=files, hostname="", version="1")


def lines_to_find_a_location(count: int) -> int:
    """Count the lines that run for a request, with that many servers and locations in each."""
    locations = "".join(f"location /p{number}/ {{ }}" for number in range(count))
    servers = (f"server {{ server_name h{number}; {locations} }}" for number in range(count))
    site = site_of("".join(servers), [])
    events = []

    def trace(frame: object, event: str, argument: object) -> Any:
        events.append(event)
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        server, _ = site.server_for(ADDRESS, "h0")
        location = server.locations.prefix("/p0/x")
    finally:
        sys.settrace(previous)
    assert location is not None
    assert (server.name, location.name) == ("h0", "/p0/")
    return events.count("line")


def test_a_request_runs_as_many_lines_with_many_servers_and_locations_as_with_one() -> None:
    assert lines_to_find_a_location(9) == lines_to_find_a_location(1)


def test_the_longest_prefix_wins_also_within_a_segment() -> None:
    names = "/a", "/abc/", "/ab", "= /abcd"
    site = site_of(f"server {{ {''.join(f'location {name} {{ }}' for name in names)} }}", [])
    server, _ = site.server_for(ADDRESS, "")
    found = [server.locations.prefix(uri) for uri in ("/", "/a", "/abc", "/abcd", "/abc/d")]
    assert [each and each.name for each in found] == [None, "/a", "/ab", "/ab", "/abc/"]


def test_a_name_conflicts_only_with_an_earlier_server_of_the_same_address() -> None:
    warnings: list[str] = []
    ports_and_names = (81, "a"), (80, "first a"), (80, "second a")
    servers = (f"server {{ listen {port}; server_name {n}; }}" for port, n in ports_and_names)
    site = site_of("".join(servers), warnings)
    assert warnings == ['conflicting server name "a" on 0.0.0.0:80, ignored']
    assert site.server_for(ADDRESS, "a")[0].name == "first"
