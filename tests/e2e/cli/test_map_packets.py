"""The map's list of packets and its filter, under Node.js."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

import podwire.map
from tests.support.pyodide.node import needs_node

pytestmark = [pytest.mark.e2e, needs_node]

MODEL = Path(podwire.map.__file__).parent / "app/model/packets.js"


def with_capture(body: str) -> Any:
    """Return the result of a function's body, in which ``capture`` is an empty capture."""
    script = f"""import {{ Capture }} from {json.dumps(MODEL.as_uri())};
      console.log(JSON.stringify(((capture) => {{ {body} }})(new Capture())));"""
    command = ("node", "--input-type=module", "--eval", script)
    return json.loads(subprocess.check_output(command, text=True, timeout=60))


def packet(source: str, port: int, protocol: str, *summaries: str) -> dict[str, Any]:
    fields = [["src_port", "40000"], ["dst_port", str(port)]]
    tcp = {"protocol": "TCP", "summary": f"40000 > {port}", "fields": fields, "length": 20}
    messages = [{"protocol": protocol, "summary": each, "length": 19} for each in summaries]
    return {
        "src_name": source,
        "dst": "10.3.0.80",
        "protocols": ["TCP", protocol],
        "summary": "; ".join(summaries),
        "layers": [tcp, *messages],
    }


def filtered(filters: list[str]) -> dict[str, Any]:
    """Return the numbers of the packets that each filter lists, and its error."""
    packets = [
        packet("node-1", 179, "BGP", "KEEPALIVE"),
        packet("node-1", 179, "BGP", "KEEPALIVE", "UPDATE"),
        packet("node-10", 179, "BGP", "OPEN"),
        packet("client", 80, "HTTP", "GET /"),
    ]
    results = with_capture(f"""
      capture.add({{ packets: {json.dumps(packets)} }});
      return {json.dumps(filters)}.map((filter) => {{
        capture.setFilter(filter);
        return [capture.listed.map((each) => each.number), capture.filterError];
      }});""")
    return dict(zip(filters, results, strict=True))


def test_the_filter_searches_and_excludes_by_message() -> None:
    expected = {
        "": [1, 2, 3, 4],
        "bgp -keepalive": [2, 3],
        "bgp && !keepalive": [2, 3],
        "not keepalive ! open": [2, 4],
        "notification": [],
        "KEEP": [1, 2],
        "node-1": [1, 2],
        "-node-1": [3, 4],
        "alive": [],
        "[": [],
        "http or bgp": [1, 2, 3, 4],
        "open||http and client": [3, 4],
        "tcp port 80": [4],
        "not port 80": [1, 2, 3],
        "host node-1": [1, 2],
        "host 10.3.0.8": [],
    }
    assert filtered([*expected]) == {text: [numbers, ""] for text, numbers in expected.items()}


def test_an_invalid_filter_says_why_and_hides_nothing() -> None:
    expected = {
        "tcp.port==80": "“==” is not supported",
        "(http or bgp)": "“(” is not supported",
        "dst port 80": "“dst” is not supported",
        "port http": "“port” needs a number",
        "host": "“host” needs a name",
        "http or": "A word is missing after “or”",
        "or http": "A word is missing before “or”",
        "bgp -": "A word is missing after “not”",
    }
    for text, (numbers, error) in filtered([*expected]).items():
        assert (numbers, error.partition(". Use ")[0]) == ([1, 2, 3, 4], expected[text])


def test_a_full_list_discards_what_the_filter_hides() -> None:
    counts = with_capture("""
      capture.setFilter("BGP");
      const add = (count, packet) => capture.add({ packets: Array(count).fill(packet) });
      add(1, { protocols: ["BGP"] });
      add(1200, { protocols: ["TCP"] });
      const counts = [capture.packets.length, capture.discarded];
      add(20, { protocols: ["TCP"], block: "A".repeat(1e6) });
      return [...counts, capture.packets.length, capture.listed.length];""")
    assert counts == [1000, 201, 16, 1]


def test_routine_probes_do_not_displace_other_packets() -> None:
    counts = with_capture("""
      capture.add({ packets: Array(1000).fill({ protocols: ["BGP"] }) });
      capture.add({ packets: Array(2000).fill({ protocols: ["BFD"], is_routine: true }) });
      const listed = (filter) => (capture.setFilter(filter), capture.listed.length);
      return ["routine", "-routine"].map(listed);""")
    assert counts == [300, 1000]


def test_packets_are_unsaved_until_they_are_written_or_cleared() -> None:
    states = with_capture("""
      const add = () => capture.add({ packets: [{ protocols: ["BGP"], block: "" }] });
      const steps = [() => {}, add, () => capture.toFile(), add, () => capture.clear()];
      return steps.map((step) => (step(), capture.isUnsaved));""")
    assert states == [False, True, False, True, False]
