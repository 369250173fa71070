"""Command lines of jq with the real one's output.

``python -m tests.support.programs.jq_cases`` records it again; jq 1.8 must be on the PATH.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from pathlib import Path
from typing import Final

RECORDED: Final = Path(__file__).with_suffix(".json")
# Each case runs after this, and ends by printing its status.
SETUP: Final = r"""cat >pods <<'END'
{"items": [
  {"name": "web", "labels": {"tier": "a\"b", "app": "é😀"}, "ip": "10.2.0.1", "ports": [80, {}]},
  {"name": " db ", "cpu": 1.50, "big": 100000000000000000001, "ports": []}
]}
END
"""
CASES: Final = (
    "jq . pods",
    "jq -S --tab '.items[0]' pods; jq --indent 1 -a '.items[0].labels' <pods",
    "cat pods | jq -r '.items[] | [.name, .ip, .cpu] | @tsv'; jq -j '.items[].name' pods",
    """jq -c '.items[] | select(.labels | has("app")) | .ip | test("[[:digit:]]")' pods""",
    """jq -nc --arg a 1 --argjson b '{"c":1.0}' --arg x-y z '[$a, $b, $ARGS.named["x-y"]]'""",
    "seq 2 >n; jq -nc --slurpfile s n --rawfile r n '[$s, $r]'",
    "echo '.items | length # comment' >f; jq -f f pods pods",
    """printf '1 [2]"x"{"a":"]"}null' | jq -cs .; true | jq -s .""",
    r"printf 'a\n\nb\177' | jq -R .; seq 2 | jq -Rs .; seq 3 | jq -n '[inputs] | add'",
    "jq -e '.items[1].ip' pods; echo $?; jq -ne empty; echo $?; jq -ne '\"false\"'",
    "jq '.items[].labels | keys' pods",
    """printf '1\n"a"\n2\n' | jq '. + 1'; echo $?; jq -n 'error({a: 1})'""",
    "echo 'apiVersion: v1' | jq .; printf '1\n [1,}' | jq .; echo '{\"a\":' | jq .",
    "echo 10.2.0.1 | jq .; echo '<html>' | jq -s .",
    "jq '.items[' pods; echo $?; true | jq '.a-b'; jq -n '$x'",
    "jq -c .items[0].ports missing pods",
    "X=1 jq -nc '[env.X, $ENV.X, $__loc__.line, (0 | todate), -1]'",
    "echo '[1]' | jq; echo 1 | jq ''; jq -n '0 | until(. > 5000; . + 1)'",
)


def script_of(case: str) -> str:
    """Return a script that prints a case's output, errors and status."""
    return f"{SETUP}{{ {case}; echo status $?; }} 2>&1"


def recorded() -> dict[str, str]:
    """Return the real jq's output by case."""
    outputs: dict[str, str] = json.loads(RECORDED.read_text("utf-8"))
    return outputs


def _record(case: str) -> str:
    with tempfile.TemporaryDirectory() as directory:
        # Without a buffer, output and errors keep their order.
        script = f'jq() {{ command jq --unbuffered "$@"; }}\n{script_of(case)}'
        return subprocess.check_output(["bash", "-c", script], cwd=directory, encoding="utf-8")


if __name__ == "__main__":
    found = {case: _record(case) for case in CASES}
    RECORDED.write_text(json.dumps(found, indent=1, ensure_ascii=False) + "\n", "utf-8")
