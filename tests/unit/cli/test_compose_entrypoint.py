"""The paths that the commands of compose.yaml get."""

from __future__ import annotations

from pathlib import Path

import pytest

from podwire import compose_entrypoint as entrypoint


def test_only_relative_paths_of_reports_move() -> None:
    command = ["--junitxml=a.xml", "--log-file", "b", "c.py", "--podwire-summary=/d", "-k=e"]
    assert " ".join(entrypoint.with_report_paths(command)) == (
        "--junitxml=/reports/a.xml --log-file /reports/b c.py --podwire-summary=/d -k=e"
    )


def test_a_copy_replaces_only_an_unreadable_file_that_seems_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(entrypoint, "COPIES", str(tmp_path / "copies"))
    mount = tmp_path / "cluster.yaml"
    copy = Path(f"{entrypoint.COPIES}{mount}")
    copy.parent.mkdir(parents=True)
    for file in (mount, copy):
        file.write_text("nodes: 2")
    arguments = (str(mount), "examples/cluster.yaml")
    assert entrypoint.readable(*arguments) == str(mount)

    monkeypatch.setattr(entrypoint, "_is_denied", lambda _: True)  # root ignores a file's mode
    assert entrypoint.readable(*arguments) == str(copy)
    assert "only a build updates" in capsys.readouterr().err
    mount.write_text("nodes: 20")
    with pytest.raises(SystemExit, match="update its copy"):
        entrypoint.readable(*arguments)
    copy.unlink()
    with pytest.raises(SystemExit, match=r"`chmod -R a\+rX examples`$"):
        entrypoint.readable(*arguments)


def test_the_cluster_file_is_read_through_its_directory_unless_it_is_overridden(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    mount, original = tmp_path / "cluster.yaml", tmp_path / "compose-cluster.yaml"
    commands: list[list[str]] = []
    monkeypatch.setattr(entrypoint, "EXAMPLES", str(tmp_path))
    monkeypatch.setattr(entrypoint, "FILES", {str(mount): "examples/compose-cluster.yaml"})
    monkeypatch.setattr("os.execvp", lambda _, command: commands.append(command))
    original.write_text("nodes: 2")
    mount.hardlink_to(original)
    entrypoint.main(["podwire", str(mount)])
    mount.unlink()
    mount.write_text("nodes: 2")
    entrypoint.main(["podwire", str(mount)])
    assert commands == [["podwire", str(original)], ["podwire", str(mount)]]
