"""The table of ``podwire machines``."""

from podwire.cli.machines.listing import render


def test_it_shows_no_address_that_does_not_exist():
    addresses = {"a": "0.0.0.0:6444", "b": "192.168.77.1:6444", "c": "[fd00::1]:6444", "d": ""}
    rest = {"nodes": 0, "nodes_ready": 0, "release": "1", "round_trip_s": None, "route": "direct"}
    rest |= {"lost": "", "drops": {}}
    table = render([{"name": name, "address": at, **rest} for name, at in addresses.items()])
    shown = [line.split()[1] for line in table.splitlines()[1:]]
    assert shown == ["*:6444", "192.168.77.1", "fd00::1", "-"]
