"""A next hop that does not reply to ARP is a cause, unless a deeper one is known."""

from dataclasses import replace

import pytest

from podwire.diagnosis.core.changes.listing import with_changes
from podwire.diagnosis.core.explainers.symptoms import describe
from podwire.diagnosis.core.model.finding import Depth
from tests.support.diagnosis import packets


@pytest.mark.parametrize(
    ("next_hop", "destination", "ending"),
    [
        ("192.0.2.9", "192.0.2.9", ": no machine, pod or Service has that address."),
        ("192.0.2.9", packets.WEB_IP, f", its next hop to {packets.WEB_IP}: no machine"),
        (packets.NODE_1_IP, packets.NODE_1_IP, ", although node-1 has that address."),
        (packets.SERVICE_IP, packets.SERVICE_IP, ": nothing on that link announces"),
    ],
)
def test_the_cause_names_the_address_and_its_owner(next_hop, destination, ending):
    lookup = packets.unresolved(next_hop=next_hop, header=packets.header(dst=destination))
    attempt, evidence = packets.attempt(packets.lost(lookup, address=destination)), packets.scene()
    unknown = describe(attempt, {})
    finding = with_changes(unknown, attempt, evidence)
    assert finding.kind == "no-neighbour"
    assert finding.cause.startswith(f"node-0 gets no ARP reply for {next_hop} on eth0{ending}")
    known = replace(unknown, depth=Depth.LINK)
    assert with_changes(known, attempt, evidence) == known
