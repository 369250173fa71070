"""Draws the README's picture of terminals, from the panes of a real ``podwire demo --tmux``."""

from __future__ import annotations

import html
import shlex
import tempfile
from pathlib import Path
from typing import Final, NamedTuple

from tests.support.harness import Podwire, wait_for
from tests.support.paths import ROOT
from tests.support.terminals import name_with_free_block

PICTURE: Final = ROOT / "docs/img/terminals.svg"
OPTIONS: Final = ("--network=calico", "--nodes=3", "--show=packets")
# To the tunnel address of node-1.
PING: Final = "podwire exec node-0 -- ping -c 1 192.168.84.128"
# The titles of the panes, in the demo's own rows, for whose widths the lines are wrapped.
GRID: Final = (("etcd",), ("controlplane", "node-0"), ("node-1", "node-2"), ("shell",))
WIDTH: Final = 1200
ROW_HEIGHT: Final = 16
PADDING: Final = 8
STYLE: Final = """
text { font: 12px "DejaVu Sans Mono", Menlo, Consolas, monospace; fill: #dfe5ec; white-space: pre }
rect { fill: #10151c; stroke: #566173 }
.title { fill: #74b0ff; font-weight: bold }
"""


class Session(NamedTuple):
    """A running demo, and the command that reaches its tmux server."""

    cluster: Podwire
    command: list[str]

    def tmux(self, *arguments: str) -> str:
        return self.cluster.run([*self.command, *arguments]).out

    def screens(self) -> dict[str, str]:
        """Return all that each pane has printed, by its title."""
        panes = map(str.split, self.tmux("list-panes", "-F", "#{@title} #{pane_id}").splitlines())
        return {title: self.tmux("capture-pane", "-pS-", "-t", id_).strip() for title, id_ in panes}

    def wait_for(self, title: str, text: str) -> None:
        wait_for(f"{title} prints {text!r}", lambda: text in self.screens()[title])


def record(home: Path) -> dict[str, str]:
    """Start the nodes, send a packet between two of them, and return the text of the panes."""
    cluster = Podwire(home, name_with_free_block("demo"))
    cluster.env |= {"TMUX_TMPDIR": str(home), "SHELL": "/bin/sh", "PS1": "$ "}
    cluster.run(["podwire", "demo", "--tmux", "--detach", "--name", cluster.name, *OPTIONS])
    session = Session(cluster, shlex.split(cluster.status()["tmux_attach"])[:-1])
    try:
        session.wait_for("node-0", "via 172.17.4.202 dev tunl0")
        session.wait_for("node-1", "via 172.17.4.201 dev tunl0")
        session.tmux("send-keys", PING, "Enter")
        session.wait_for("shell", " 0% packet loss")
        session.wait_for("node-1", "IP in IP")
        screens = session.screens()
    finally:
        cluster.podwire("down")
    # Leave out the suggestions before the first prompt.
    screens["shell"] = screens["shell"][screens["shell"].index(f"$ {PING}") :]
    # Show the default home instead of the temporary one.
    return {title: text.replace(str(home), "~/.podwire") for title, text in screens.items()}


def draw(screens: dict[str, str]) -> str:
    """Return an SVG document with a box for each pane."""
    shapes, top = [], 0
    for titles in GRID:
        width = WIDTH // len(titles)
        rows = 1 + max(len(screens[title].splitlines()) for title in titles)
        height = rows * ROW_HEIGHT + 2 * PADDING
        for column, title in enumerate(titles):
            left = column * width
            shapes.append(f'<rect x="{left}" y="{top}" width="{width}" height="{height}"/>')
            x, y = left + PADDING, top + ROW_HEIGHT
            shapes.append(f'<text x="{x}" y="{y}" class="title">{title}</text>')
            for row, line in enumerate(screens[title].splitlines(), 1):
                shapes.append(
                    f'<text x="{x}" y="{y + row * ROW_HEIGHT}">{html.escape(line)}</text>'
                )
        top += height
    root = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {top}" width="{WIDTH}">'
    return "\n".join((root, f"<style>{STYLE}</style>", *shapes, "</svg>\n"))


def main() -> None:
    """Write the picture."""
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        PICTURE.write_text(draw(record(Path(home))), "utf-8")
    print(PICTURE)


if __name__ == "__main__":
    main()
