"""The file of a walk-through, and the actions of ``podwire learn`` that need no cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.learn import catalog, text
from podwire.apps.learn.lesson import parse
from podwire.apps.learn.site.limitations import check_runs_in_browser
from podwire.cli.main import main
from podwire.cluster.state.contents import LESSON
from podwire.emulator.base.errors import UsageError
from tests.support.lessons import EXAMPLE, PAGE, WALKTHROUGH, walkthrough_with

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


@pytest.fixture
def learn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Callable[..., str]:
    """Run an action with these fields in the progress file, and return all that it prints."""
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    (tmp_path / "mine").mkdir()

    def run(action: str, source: str = WALKTHROUGH, code: int = 0, **fields: Any) -> str:
        saved = {"name": "a.yaml", "source": source, **fields}
        (tmp_path / "mine" / LESSON).write_text(json.dumps(saved))
        assert main(["learn", action, "--name=mine"]) == code
        return "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (walkthrough_with(fault=[]), "fault: a walk-through, which has steps, has no fault; move"),
        (walkthrough_with(steps=[]), "steps: expected a list of 1 to 50 items"),
        (walkthrough_with(steps=["a"]), r"steps\[0\]"),
        (walkthrough_with({}), r"steps\[0\].text: missing or empty"),
        (walkthrough_with({"text": "a", "hint": "b"}), r"steps\[0\].hint.*hints"),
        (walkthrough_with({"text": "a", "checks": [{}]}), r"steps\[0\].checks\[0\]: expected"),
        (walkthrough_with({"text": "a", "solution": ["b"]}), r"solution: expected the commands"),
    ],
)
def test_a_bad_file_is_rejected(source: str, message: str) -> None:
    with pytest.raises(UsageError, match=f"a.yaml: .*{message}"):
        parse(source, "a.yaml")


@pytest.mark.parametrize(
    ("step", "where"),
    [
        ({"text": "```sh\ncurl https://web\n```"}, "text"),
        ({"text": "[a](https://example.com)", "solution": "curl https://web"}, "solution"),
        ({"text": "a", "checks": [{"goal": "b", "kubectl": "create secret tls c"}]}, "checks"),
    ],
)
def test_a_step_that_needs_tls_cannot_be_exported(step: dict[str, Any], where: str) -> None:
    with pytest.raises(UsageError, match=rf"steps\[0\].{where}.* needs TLS"):
        check_runs_in_browser(parse(walkthrough_with(step), ""))


def test_the_default_solution_has_the_commands_that_must_work() -> None:
    blocks = "```sh\npodwire heal\n```\n```sh fails\nb\n```\n```sh interactive\nc\n```\n```\nd\n```"
    (step,) = parse(walkthrough_with({"text": blocks}), "").steps
    assert text.step_solution(step, "mine") == ["podwire heal --name mine"]


def test_the_actions_follow_the_current_step(learn: Callable[..., str]) -> None:
    first = learn("show")
    assert "A first Service\n===" in first
    assert "Step 1 of 3: Start a server" in first
    assert "Step 2" not in first
    assert "  podwire exec --name mine node-0 -- curl -sS \\\n" in learn("show", step=1)
    assert "This step has no hints" in learn("hint", step=1)
    assert "Hint 1 of 1: Use `kubectl expose`" in learn("hint", step=2)
    assert learn("solution").endswith("\nkubectl wait --for=condition=Ready pod web\n")
    assert learn("solution", step=2).endswith("\nkubectl expose pod web --cluster-ip=10.3.0.80\n")
    assert "The Service keeps its address" in learn("show", step=3)
    assert "all steps of a.yaml are complete" in learn("hint", code=2, step=3)


def test_progress_without_a_step_still_loads(learn: Callable[..., str]) -> None:
    assert "Hint 2 of 2" in learn("hint", EXAMPLE, is_prepared=True, hints_shown=1, objects={})


def test_built_in_walkthroughs_are_listed_first_and_documented(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["learn"]) == 0
    listed = [line.split()[0] for line in capsys.readouterr().out.split("\n") if line[:1] == " "]
    assert listed == ["flannel-tour", "calico-tour", "install", *catalog.NAMES]
    for name in catalog.WALKTHROUGHS:
        assert f"| `{name}` | {parse(catalog.read_source(name), name).title} |" in PAGE.read_text()
