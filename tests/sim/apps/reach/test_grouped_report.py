"""The report of a real survey knows which pairs were not probed, and groups across them."""

from __future__ import annotations

import podwire
from tests.support.reach.manifests import deployment, service


def test_workloads_without_policies_are_one_sentence() -> None:
    objects = []
    for number in range(8):
        name, port = f"app-{number}", 8000 + number
        objects += deployment(name, port, replicas=1 + number % 2), service(name, port)

    title, sentence, *rest = str(podwire.reach(*objects)).splitlines()

    assert title == "Open connections:"
    assert sentence.startswith("  Nothing is blocked: all 8 workloads")
    assert rest[0] == ""
