"""Gets a checkout's verdicts for the inputs, and compares them with a release's."""

from __future__ import annotations

import contextlib
import hashlib
import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.released.checkout import Checkout

HERE = Path(__file__).parent
INPUTS = {file.stem: file for file in sorted(HERE.glob("*/*.yaml"))}

# By INPUT/CASE/SUBCOMMAND.
Verdicts = dict[str, dict[str, Any]]


def digest(name: str) -> str:
    """Return the digest of an input, without its comments and layout."""
    document = yaml.safe_load(INPUTS[name].read_text())
    return hashlib.sha256(json.dumps(document).encode()).hexdigest()


def verdicts(checkout: Checkout, name: str) -> Verdicts:
    """Run all cases of an input."""
    file = INPUTS[name]
    if file.parent.name == "reach":
        found = _reach_verdicts(checkout, yaml.safe_load(file.read_text()))
    else:
        runner = HERE / "run_cluster.py"
        found = json.loads(checkout.run(sys.executable, "-P", str(runner), str(file)))
    return {f"{name}/{case}": verdict for case, verdict in found.items()}


def _reach_verdicts(checkout: Checkout, document: dict[str, Any]) -> Verdicts:
    """Use the command line, because only it has ``--fail-on-findings``."""
    for name, manifests in document["files"].items():
        (checkout.room / name).write_text(yaml.safe_dump_all(manifests))
    found = {}
    for case, arguments in document["cases"].items():
        with contextlib.chdir(checkout.room):
            done = checkout.attempt("reach", *arguments.split(), "-o", "json")
        # A crash also exits with 1, but without a report.
        assert done.out or done.code == 2, f"{case}: {done.err}"
        findings = json.loads(done.out)["findings"] if done.out else []
        kinds = sorted({each["kind"] for each in findings})
        found[f"{case}/reach"] = {"exit_code": done.code, "kinds": kinds}
    return found


def differences(released: Verdicts, corrected: Verdicts, now: Verdicts) -> Iterator[str]:
    """Yield a message for each verdict that is neither the released nor the corrected one."""
    for case, before in released.items():
        if case not in corrected:
            if now[case] != before:
                yield (
                    f"{case}: was {before}, and is now {now[case]}; restore it, or add the "
                    "evidence that it was wrong to corrections.toml"
                )
        elif now[case] == before:
            yield f"{case}: is {before} as released, so its entry in corrections.toml is stale"
        elif now[case] != corrected[case]:
            yield f"{case}: corrections.toml expects {corrected[case]}, but it is {now[case]}"
