"""Image and registry documents with any content are parsed or rejected."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.host.oci.core.archives import read_archive
from podwire.emulator.host.oci.core.documents import (
    Config,
    ImageError,
    Manifest,
    choose,
    digest_of,
    read_document,
)
from podwire.emulator.host.oci.core.hosts import parse_hosts
from podwire.emulator.host.oci.core.logins import helper_for, logins_for, parse_config
from podwire.emulator.host.oci.core.records import read_record
from podwire.emulator.host.oci.core.registries import Challenge, complaint
from tests.support.strategies import UNICODE

MACHINE = "amd64"
EMPTY = digest_of(b"{}")
# The names that mean something somewhere, so that their values are looked at.
NAMES = (
    *("manifests", "config", "layers", "digest", "size", "platform", "os", "architecture"),
    *("annotations", "io.containerd.image.name", "rootfs", "diff_ids", "Env", "Cmd", "User"),
    *("Entrypoint", "Volumes", "ExposedPorts", "StopSignal", "WorkingDir", "Config", "Layers"),
    *("RepoTags", "auths", "auth", "username", "password", "docker.io", "errors", "code"),
)
SCALARS = (
    st.none()
    | st.booleans()
    | st.integers()
    | st.sampled_from((EMPTY, "linux", MACHINE, "a:b", "", "eA==", "\0"))
)
DOCUMENTS = st.recursive(
    SCALARS,
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(NAMES), inner, max_size=4)
    ),
    max_leaves=12,
)


@given(DOCUMENTS)
def test_documents_are_parsed_or_rejected(document: Any) -> None:
    data = json.dumps(document).encode()
    for read in (
        Manifest.parse,
        lambda found: Config.parse(found, MACHINE),
        lambda found: choose(found, MACHINE),
    ):
        with contextlib.suppress(ImageError):
            read(read_document(data, "it"))
    for name in ("manifest.json", "index.json"):
        # Every other file is the document, too, or an empty one of the right digest.
        for inner in (data, b"{}"):
            files = {name: data}
            with contextlib.suppress(ImageError):
                read_archive(frozenset(files), lambda path: files.get(path, inner), MACHINE)  # noqa: B023
    config = parse_config(data.decode()) or {}
    assert all(map(any, logins_for("docker.io/library/a", config)))
    assert helper_for("docker.io", config) is None
    assert read_record(data) is None
    assert complaint(500, "Odd", data).startswith("unexpected status: 500 Odd")


@given(st.binary(max_size=40) | st.text(UNICODE, max_size=40).map(str.encode))
def test_configuration_text_is_parsed_or_rejected(data: bytes) -> None:
    text = data.decode("utf-8", "replace")
    with contextlib.suppress(ImageError):
        read_document(data, "it")
    with contextlib.suppress(ImageError):
        Challenge.parse(text)
    with contextlib.suppress(ImageError):
        parse_hosts("ghcr.io", text, "/certs")
    assert logins_for("ghcr.io/a", parse_config(text) or {}) == []
