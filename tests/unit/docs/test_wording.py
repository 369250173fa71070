"""The wording check of ``make lint``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from docs.tools import ROOT, wording

if TYPE_CHECKING:
    from pathlib import Path

MODULE = '''"""A crowd of nodes."""

# A comment may mend things.
KEY = "crowd"


def public(count):
    """Start anew."""
    raise UsageError(
        f"{count} is too much; "
        "lower the limit of processor "
        "time"
    )


def _private():
    """Whoever calls this."""
'''


def found(path: str, text: str) -> list[tuple[int, str]]:
    return [(each.line, each.found) for each in wording.check(path, text)]


def test_markdown_is_checked_across_line_breaks_and_in_code_blocks() -> None:
    text = "Fine.\nIt pings now and\nthen.\n\n```\npodwire heal  # Mends it\n```\n"
    assert found("docs/a.md", text) == [(2, "now and then"), (6, "Mends")]


@pytest.mark.parametrize(
    "text",
    [
        "We recommend the history of a crowded link.",
        "`story` and --story and tests/e2e/cluster/test_crowd.py",
        "It mends. <!-- wording: allow -->",
    ],
)
def test_longer_words_identifiers_and_allowed_lines_pass(text: str) -> None:
    assert found("README.md", text) == []


def test_only_messages_are_checked_in_internal_modules() -> None:
    assert found("podwire/cli/a.py", MODULE) == [(11, "processor time")]


def test_a_phrase_split_over_two_literals_is_found_without_other_findings() -> None:
    assert found("etcd/a.py", 'log(\n    "no control "\n    f"group {x}"\n)\n') == [
        (2, "control group")
    ]


def test_public_docstrings_are_checked_in_the_public_api() -> None:
    assert found("podwire/testing/sync.py", MODULE) == [
        (1, "crowd"),
        (8, "anew"),
        (11, "processor time"),
    ]


def test_comments_are_checked_in_examples_but_not_in_the_dashboard() -> None:
    assert found("examples/a.py", "# A story.\n") == [(1, "story")]
    script = '/* a\n crowd */\n// mend\nshow("http://a", "all links whole");\n'
    assert found(f"{wording.DASHBOARD}app/a.js", script) == [(4, "links whole")]


def test_only_test_names_are_checked_in_tests() -> None:
    lines = [
        "# A crowd.",
        "def test_nobody_is_asked_at_once(): ...",
        "    async def test_a_link_is_mended(self): ...",
        "def crowd_of_somebody(): ...",
        "def test_the_history_is_recommended(crowd): ...",
        "def test_user_nobody_is_rejected(): ...  # wording: allow",
    ]
    assert found("tests/unit/test_a.py", "\n".join(lines)) == [
        (2, "at once"),
        (2, "nobody"),
        (3, "mended"),
    ]


@pytest.mark.parametrize("path", ["agents/a.py", "tests/unit/a.py", f"{wording.DASHBOARD}app/a.js"])
def test_banned_words_are_found_once_in_any_code(path: str) -> None:
    lines = [
        "is_deaf_to = isDeaf",
        "ALL_STORIES = [UserStory]",
        "send()  # an obituary",
        "history = HISTORY + deafening + 0x7deaf0",
        "story = 1  # wording: allow",
    ]
    assert found(path, "\n".join(lines)) == [
        (1, "deaf"),
        (1, "deaf"),
        (2, "stories"),
        (2, "story"),
        (3, "obituary"),
    ]


def test_the_command_checks_test_names(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "tests/unit").mkdir(parents=True)
    (tmp_path / "tests/unit/test_a.py").write_text("def test_it_is_told(): ...\n")

    assert wording.main([], tmp_path) == 1
    assert capsys.readouterr().out == "tests/unit/test_a.py:1: 'told': use reported or notified\n"


def test_the_command_reports_file_line_and_standard_term(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for directory in ("docs", "tests", "etcd"):
        (tmp_path / directory).mkdir()
    (tmp_path / "docs/a.md").write_text("# A\n\nControl groups.\n")
    (tmp_path / "tests/a.py").write_text('TEXT = "a crowd"\n')
    (tmp_path / "etcd/a.py").write_text('TEXT = "a cluster"\n')

    assert wording.main([], tmp_path) == 1
    assert capsys.readouterr().out == "docs/a.md:3: 'Control groups': use cgroup\n"
    assert wording.main([str(tmp_path / "etcd")], tmp_path) == 0
    assert wording.main([str(tmp_path / "missing.md")], tmp_path) == 2


def test_releases_and_commits_belong_to_the_changelog() -> None:
    text = "As in 0.3.0.\nFaster than `9278417b`\nand release 0.4.1.\n"
    for path in ("README.md", "docs/a.md", "docs/benchmarks.md"):
        assert found(path, text) == [(1, "0.3.0"), (2, "9278417b"), (3, "release 0.4.1")]
    assert found("CHANGELOG.md", text) == []


def test_addresses_numbers_and_code_blocks_are_not_history() -> None:
    text = "10.2.0.0/16, 0.0.0.0, serf 0.9.4, 1879048192, defaced, web-68d5d89fb8\n```\n0.4.0\n```"
    assert found("docs/a.md", text) == []


def test_only_the_introduction_of_measurements_names_their_commit() -> None:
    text = "Run at commit 93f66010.\n## A\n<!-- at commit 93f66010 -->\nOr at commit e2a90e0b.\n"
    assert found("docs/benchmarks.md", text) == [(4, "e2a90e0b")]
    assert found("docs/a.md", text) == [(1, "93f66010"), (4, "e2a90e0b")]


def test_only_results_name_the_version_that_they_belong_to() -> None:
    text = "Podwire\n0.5.0 at commit 93f66010, with Podwire 0.5.0. Podwire 0.5.0.dev0 passed.\n"
    assert found("README.md", text) == found("docs/benchmarks.md", text) == []
    assert len(found("docs/a.md", text)) == 4


def test_the_listed_paths_exist() -> None:
    for pattern in (*wording.PUBLIC_API, f"{wording.DASHBOARD}**/*.js"):
        assert list(ROOT.glob(pattern)), pattern
