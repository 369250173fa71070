"""Records browser sessions into a folder; ``write.py`` runs this with a release on the path.

The release's own ``tests.support`` drives its session as the page does.  Use the page's version of
Python, as every stored session has: a command's virtual duration can differ slightly with another.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.apps.browser.boot import behave_as_in_browser

if TYPE_CHECKING:
    from tests.support.browser_session import Page

REPAIR = '{"spec":{"selector":{"app":"web"},"ports":[{"port":80,"targetPort":80}]}}'


def solve_lesson(page: Page) -> None:
    from podwire.apps.learn import catalog

    page.start(name="services", lesson=catalog.read_source("services"))
    page.run("kubectl get pods,endpointslices -o wide")
    page.send("reveal", what="hint")
    page.run(f"kubectl patch service web --type=merge -p '{REPAIR}'")
    page.wait(3)
    page.run("podwire changes")
    assert page.call("check", "checked")["solved"]


def cut_a_gossip_link(page: Page) -> None:
    page.start(network="gossip")
    page.run("kubectl create deployment shop --image=nginx --replicas=2")
    status, _ = page.fetch("/podwire/actions", {"verb": "cut", "targets": ["node-0", "node-1"]})
    assert status == 200
    page.wait(10)
    page.run("kubectl get pods -o wide; serf members; ip route")
    page.type("ping node-2\r", until="seq=2")
    page.type("\x03")
    page.run("podwire heal")


if __name__ == "__main__":
    behave_as_in_browser()
    from tests.support import browser_session

    for name, play in (("lesson", solve_lesson), ("playground", cut_a_gossip_link)):
        recorded = browser_session.Page()
        play(recorded)
        Path(sys.argv[1], f"{name}.json").write_text(json.dumps(recorded.log, indent=1) + "\n")
        recorded.close()
