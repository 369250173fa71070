"""The exit codes of subcommands with ``-o json``, and the fields that the manual names."""

from __future__ import annotations

import contextlib
import json
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tests.released.json_fields import json_fields
from tests.released.manual.pages import inline_code, listings, read_pages
from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.released.checkout import Checkout

# The cluster whose outputs have the most fields.
_CLUSTER: Final = ("--network", "calico", "--racks", "2", "--nodes", "2", "--ip-family", "dual")
_REACH: Final = Path(__file__).parents[1] / "reach"


def record(checkout: Checkout) -> dict[str, dict[str, Any]]:
    pages = read_pages(checkout.path).values()
    code = [each for page in pages for each in (*inline_code(page), *listings(page, "python"))]
    shown = {*re.findall(r"\w+", " ".join(code))}

    def is_shown(field: str) -> bool:
        return shown.issuperset(re.findall(r"\w+", field.rpartition(":")[0]))

    return {
        line: output | {"fields": [*filter(is_shown, output["fields"])]}
        for line, output in _outputs(checkout).items()
    }


def differences(recorded: dict[str, dict[str, Any]], checkout: Checkout) -> Iterator[Difference]:
    return changed_outputs(recorded, _outputs(checkout))


def changed_outputs(recorded: dict[str, Any], now: dict[str, Any]) -> Iterator[Difference]:
    """Yield each other exit code, and each field that is gone or has another type."""
    for line, before in recorded.items():
        if (code := now[line]["exit code"]) != before["exit code"]:
            problem = f"'podwire {line}' exited with {before['exit code']}, and exits with {code}"
            yield Difference(f"podwire {line.split()[0]}", problem)
        for field in sorted({*before["fields"]} - {*now[line]["fields"]}):
            path, _, kind = field.rpartition(": ")
            problem = f"'podwire {line} -o json' no longer has this field as {kind}"
            yield Difference(path.removeprefix("[]").removeprefix("."), problem)


def _outputs(checkout: Checkout) -> dict[str, dict[str, Any]]:
    found = {}

    def run(line: str) -> None:
        done = checkout.attempt(*line.split(), "-o", "json")
        fields = json_fields(json.loads(done.out)) if done.out else []
        found[line] = {"exit code": done.code, "fields": fields}

    with contextlib.chdir(_REACH):
        for arguments in Path("arguments.txt").read_text().splitlines():
            run(f"reach {arguments}")
    checkout.podwire("up", *_CLUSTER, "--detach")
    try:
        for line in ("list", "status", "trace node-0 node-1"):
            run(line)
        checkout.podwire("exec", "node-1", "--", "sysctl", "-w", "net.ipv4.ip_forward=0")
        for line in ("diagnose", "changes"):
            run(line)
    finally:
        checkout.podwire("down")
    return found
