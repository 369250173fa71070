"""The manifest reader and the real kubectl read the same objects from generated files."""

from __future__ import annotations

import json
import random
import socket
import subprocess
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.manifests.collector import Collector
from tests.support.apiserver.api_servers import KUBECTLS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    # Returns the objects of some files, or else kubectl's error.
    Kubectl = Callable[[list[bytes]], list[Any] | str]

PROGRAM = KUBECTLS.get("bundled") or KUBECTLS.get("path")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not PROGRAM, reason="no kubectl on this machine"),
]

FILES = 150
HEAD = "apiVersion: example.com/v1\nkind: Thing\nmetadata: {name: a}\n"
WORDS = (
    *("y", "Y", "n", "N", "yes", "No", "ON", "off", "yEs", "true", "False", "TRUE", "tRUE", "="),
    *("1:30", "2024-05-01", "2001-12-14T21:59:43Z", "0644", "0o17", "0O17", "08", "0x1F", "0X_f"),
    *("0b11", "1_000", "1_0.5", ".5_0", "._5", "1.10", "1e3", "1e7", "1e-5", "+.5", "1.", "1e21"),
    *("3.14159265358979", "9223372036854775807", "é😀", "'on'", '"1"'),
)
# These are valid only as values.
VALUES = (
    *("~", "null", "<<", "1e400", "12345678901234567890", "0xFFFFFFFFFFFFFFFFF", "-0.0", "! 1"),
    *("!!str 1", "!!int '1'", "!!float 1", "!!binary aGk=", "!!bool 'yes'", "!custom 1"),
    *("!!timestamp 2024-05-01", "!!set {a, b}", '"\\u00e9\\t"'),
)
ENCODINGS = ("utf-8", "utf-8", "utf-8-sig", "utf-16-le", "utf-16-be")


@pytest.fixture
def kubectl(tmp_path: Path) -> Iterator[Kubectl]:
    """``--local`` needs no server; the address is that of a socket which accepts nothing."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        server = f"--server=http://127.0.0.1:{unused.getsockname()[1]}"

        def run(files: list[bytes]) -> list[Any] | str:
            options = [server, "--local", "--output=json", "--type=merge", "--patch={}"]
            for number, data in enumerate(files):
                (tmp_path / f"{number}.yaml").write_bytes(data)
                options.append(f"--filename={tmp_path}/{number}.yaml")
            done = subprocess.run(
                [str(PROGRAM), "patch", *options],
                env={"HOME": str(tmp_path)},
                capture_output=True,
                timeout=60,
                check=False,
            )
            if done.returncode:
                return done.stderr.decode()
            return json.loads("[" + done.stdout.decode().replace("\n}\n{", "\n},{") + "]")

        yield run


def ours(data: bytes) -> list[Any]:
    return Collector(lambda _: None).read(data, "file")


def comparable(value: Any) -> Any:
    """Tell true from 1, which Python takes as equal; beyond 64 bits, Go has only floats."""
    if isinstance(value, dict):
        return {key: comparable(each) for key, each in value.items()}
    if isinstance(value, list):
        return [comparable(each) for each in value]
    if isinstance(value, bool):
        return (value,)
    return float(value) if isinstance(value, int) and abs(value) >= 2**63 else value


def scalar(rng: random.Random) -> str:
    if rng.random() < 0.5:
        return rng.choice([*WORDS, *VALUES])
    tail = rng.choices("000111789__..eExXo+-aF", k=rng.randint(1, 5))
    return rng.choice(["", "+", "-", "."]) + rng.choice("0019") + "".join(tail)


def mapping(rng: random.Random, anchors: list[str], depth: int) -> str:
    """Return a flow mapping with repeated keys, merge keys, anchors and aliases."""
    fields = []
    for _ in range(rng.randint(0, 5)):
        choice, key = rng.random(), rng.choice("abc")
        if choice < 0.2 and anchors:
            aliases = [f"*{rng.choice(anchors)} " for _ in range(rng.randint(1, 3))]
            fields.append(f"<<: [{','.join(aliases)}]" if aliases[1:] else f"<<: {aliases[0]}")
        elif choice < 0.3 and anchors:
            fields.append(f"{key}: *{rng.choice(anchors)} ")
        elif choice < 0.6 and depth:
            inner = mapping(rng, anchors, depth - 1)
            anchors.append(f"anchor{len(anchors)}")
            fields.append(f"{key}: &{anchors[-1]} {inner}")
        else:
            fields.append(f"{key}: {scalar(rng)}")
    return f"{{{', '.join(fields)}}}"


def written_object(rng: random.Random) -> str:
    values = "".join(f"- {scalar(rng)}\n" for _ in range(10))
    block = f"text: {rng.choice(['|', '|-', '|+', '>'])}\n  one\n  two\n"
    spec = f"spec: {mapping(rng, [], 3)}\nkey: {{{rng.choice(WORDS)}: 1}}\n"
    return f"{HEAD}{spec}values:\n{values}{block}"


def document(rng: random.Random) -> Any:
    """Return an object, a List or a typed list, with its fields in any order."""
    kind = rng.choice(["Thing", "List", "ThingList"])
    fields: dict[str, Any] = {"apiVersion": "v1", "kind": kind}
    if kind == "Thing":
        fields |= {"metadata": {"name": "a"}, "spec": [1.0, 1e-7, "é😀/\n", None, {"n": "0o7"}]}
    else:
        fields["items"] = []
        for number in range(rng.randint(0, 3)):
            is_short = kind == "ThingList" and rng.random() < 0.7
            header = {} if is_short else {"apiVersion": "example.com/v2", "kind": "Other"}
            fields["items"].append({**header, "metadata": {"name": f"item-{number}"}})
    return dict(rng.sample(list(fields.items()), len(fields)))


def generated_file(rng: random.Random) -> bytes:
    count = rng.randint(1, 3)
    if rng.random() < 0.3:
        indent = rng.choice([None, 2, "\t"])
        texts = [json.dumps(document(rng), indent=indent) for _ in range(count)]
        text = rng.choice(["", " ", "\n", "\nnull\n"]).join(texts)
    else:
        # kubectl rejects some files that begin as JSON and continue as YAML.
        text = rng.choice([written_object(rng) + "---\n", "---\n", "# comment\n"])
        for _ in range(count):
            dumped = yaml.safe_dump(document(rng), sort_keys=False)
            as_json = json.dumps(document(rng), ensure_ascii=False) + "\n"
            text += rng.choice([written_object(rng), written_object(rng), dumped, as_json])
            text += rng.choice(["---\n", "--- # comment\n", "---#comment\n", "---\n\n---\n"])
        text += written_object(rng).removesuffix(rng.choice(["", "\n"]))
    encoding = rng.choice(ENCODINGS)
    mark = "\ufeff" if encoding.startswith("utf-16") else ""
    return (mark + text.replace("\n", rng.choice(["\n", "\r\n"]))).encode(encoding)


@pytest.mark.thorough("1", "2")
@pytest.mark.parametrize("seed", range(3))
def test_generated_files_have_the_same_objects(kubectl: Kubectl, seed: int) -> None:
    rng = random.Random(seed)
    files = [generated_file(rng) for _ in range(FILES)]
    files.append(f"{HEAD}text: caf\xe9\n".encode("latin-1"))
    expected = kubectl(files)
    assert isinstance(expected, list), expected
    for data in files:
        found = ours(data)
        assert comparable(found) == comparable(expected[: len(found)]), data
        del expected[: len(found)]
    assert expected == []


@pytest.mark.parametrize(
    "tail",
    ["v: .inf", "v: {~: a}", "v: !!int a", "v: {<<: 1}", "v: &a [*a]", "a: &a 1\n---\nv: *a"],
)
def test_both_reject_the_same(kubectl: Kubectl, tail: str) -> None:
    data = (HEAD + tail).encode()
    assert "error converting YAML to JSON" in kubectl([data])
    with pytest.raises(UsageError):
        ours(data)
