"""Text files in all common encodings are read; others are rejected with the reason."""

from __future__ import annotations

import io
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.cli.lifecycle.up import read_file
from podwire.cli.main import main
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import decode_text, read_text_file
from podwire.emulator.base.files.yamltext import load_yaml, repeated_key
from podwire.etcd.server import flags

if TYPE_CHECKING:
    from pathlib import Path

CLUSTER = "# für die Übung\nname: class\nnodes:\n- a\n- b\n"


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
)
def test_a_cluster_file_may_be_saved_in_any_unicode(
    tmp_path: Path, encoding: str, end: str
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_bytes(CLUSTER.replace("\n", end).encode(encoding))
    text = read_file(str(file))
    assert text == CLUSTER
    spec = load_spec(text)
    assert (spec.name, [node.name for node in spec.nodes]) == ("class", ["a", "b"])


def test_the_configuration_of_etcd_may_be_saved_on_windows(tmp_path: Path) -> None:
    file = tmp_path / "etcd.yml"
    file.write_bytes('name: filed\r\ndata-dir: "d"\r\n'.encode("utf-16"))
    assert flags.read({}, {}, str(file)).config.name == "filed"
    file.write_bytes(b"# caf\xe9\nname: filed\n")
    with pytest.raises(UsageError, match=r"--config-file: .*line 1, column 6: byte 0xE9"):
        flags.read({}, {}, str(file))


def test_an_unsupported_encoding_is_reported_with_its_position_and_a_remedy() -> None:
    with pytest.raises(UsageError) as caught:
        decode_text("name: class\n# eine Übung für alle\n".encode("cp1252"), "c.yaml")
    said = str(caught.value)
    assert said.startswith("c.yaml: line 2, column 8: byte 0xDC is not UTF-8; save the file in")
    assert "If the text there should read 'Übung', the file is in Windows-1252" in said
    assert "iconv -f WINDOWS-1252 -t UTF-8 c.yaml" in said
    # A byte order mark does not move the position, and a no-break space is a word, too.
    with pytest.raises(UsageError, match=r"line 1, column 10: byte 0xE9 .*read 'caf\xe9'"):
        decode_text(b"\xef\xbb\xbfname: caf\xe9 x\n", "c.yaml")
    with pytest.raises(UsageError, match=r"line 1, column 7: byte 0xA0 is not UTF-8"):
        decode_text(b"name: \xa0\nnodes: 1\n", "c.yaml")
    # The only bytes Windows-1252 has no character for: nothing can be proposed.
    with pytest.raises(UsageError, match=r"byte 0x81 is not UTF-8; save the file in UTF-8$"):
        decode_text(b"name: \x81", "c.yaml")


@pytest.mark.parametrize(
    "data", [b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR", b"\x00\xff\xfe" * 100, b"\xff\xfe\x00", b"a: \0"]
)
def test_binary_files_are_rejected(data: bytes) -> None:
    with pytest.raises(UsageError, match=r"^x: not a text file"):
        decode_text(data, "x")


def test_a_dash_is_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO("ü".encode("utf-16"))))
    assert read_text_file("-") == "ü"


def test_an_endless_file_is_rejected() -> None:
    with pytest.raises(UsageError, match="/dev/zero: more than 64 MiB"):
        read_text_file("/dev/zero")


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("a:\n\t- b", "line 2, column 1: .*; indent with spaces, not with tabs"),
        ("```yaml\na: b\n```", "line 1, column 1: .*; this line is Markdown syntax"),
        ("a: b\nc:\u00a0d\ne: f", "line 3, .*; line 2 has a no-break space"),
        (
            "a: !!timestamp 2024-99-99",
            "invalid value for its YAML type: month must be in 1..12.*; put it in",
        ),
        ("a: !!bool x", "invalid value for its YAML type"),
        ('a: !!int ""', "invalid value for its YAML type"),
        ("[" * 600, "nested too deeply"),
    ],
)
def test_common_causes_of_invalid_yaml_are_named(text: str, said: str) -> None:
    with pytest.raises(UsageError, match=said) as caught:
        load_yaml(text)
    assert "\n" not in str(caught.value)
    assert not repeated_key(text)


def test_standalone_components_also_name_the_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    file = tmp_path / "cluster.yaml"
    file.write_text("nodes: [{name: a, labels: {site: ZM-CM-<rich}}]")
    assert main(["node", "--name", "a", str(file)]) == 2
    assert f"podwire: {file}: nodes[0].labels.site: 'ZM-CM-<rich'" in capsys.readouterr().err
