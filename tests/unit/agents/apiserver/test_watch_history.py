"""What the watch cache keeps of objects that have changed or are gone."""

from __future__ import annotations

import json

import pytest

from podwire.agents.apiserver.config import (
    WATCH_RING,
    WATCH_RING_DECODED,
    WATCH_RING_OLDER,
    WATCH_RING_S,
)
from podwire.agents.apiserver.storage import cache
from podwire.agents.apiserver.storage.cache import Bucket
from podwire.agents.apiserver.storage.entries import Entry
from podwire.emulator.kube.apimachinery.status import StatusError


def entry(name: str, revision: int, text: str = "") -> Entry:
    value = {"metadata": {"name": name}, "data": {"text": text}}
    return Entry(f"default/{name}", json.dumps(value).encode(), revision)


def read(bucket: Bucket) -> None:
    """Decode and encode as the watchers of every event do."""
    for event in bucket.ring:
        event.line("MODIFIED", "v1", b"{", lambda obj: obj)


def test_the_history_is_bounded_and_reports_its_oldest_revision() -> None:
    bucket = Bucket(1)
    for revision in range(2, 2 + 2 * WATCH_RING):
        bucket.put(entry("a", revision))
    assert len(bucket.ring) == WATCH_RING
    assert bucket.oldest == 1 + WATCH_RING
    assert len(bucket.since(bucket.oldest)) == WATCH_RING
    with pytest.raises(StatusError, match="too old resource version"):
        bucket.since(bucket.oldest - 1)


def test_the_history_of_large_objects_is_shorter(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache, "WATCH_RING_BYTES", 165_000)
    bucket = Bucket(1)
    for revision in range(2, 50):
        bucket.put(entry("large", revision, "x" * 10_000))
    assert len(bucket.ring) == 16
    assert bucket.since(48)[0].revision == 49
    for revision in range(50, 50 + WATCH_RING):
        bucket.put(entry("small", revision))
    assert len(bucket.ring) == WATCH_RING


def test_old_events_keep_only_the_stored_bytes_and_can_still_be_sent() -> None:
    bucket = Bucket(1)
    for revision in range(2, 250):
        if revision % 10:
            bucket.put(entry("a", revision, f"text {revision}"))
        else:
            bucket.drop("default/a", revision)
        read(bucket) if revision < 20 else bucket.ring[-1].line("X", "v1", b"", lambda obj: obj)
    decoded = [event for event in bucket.ring if event.last._obj is not None]
    assert len(decoded) <= WATCH_RING_DECODED + 1
    resumed = bucket.since(11)[0]
    assert b'"text":"text 12"' in resumed.line("MODIFIED", "v1", b"{", lambda obj: obj)


def test_the_object_that_exists_stays_decoded() -> None:
    bucket = Bucket(1)
    bucket.put(lasting := entry("lasting", 2))
    assert lasting.obj["metadata"]["resourceVersion"] == "2"
    for revision in range(3, 600):
        bucket.put(entry("busy", revision))
    assert lasting._obj is not None


def test_what_watchers_have_got_is_not_kept_decoded() -> None:
    bucket = Bucket(1)
    for revision in range(2, 12):
        bucket.put(entry("a", revision))
    read(bucket)
    assert bucket.settle()
    bucket.put(entry("a", 12))
    read(bucket)
    # The last events may still wait for a slow watcher.
    assert bucket.settle()
    assert [event.revision for event in bucket.ring if event._lines] == [12]
    assert not bucket.settle()
    assert not any(event._lines for event in bucket.ring)
    assert bucket.entries["default/a"]._obj is not None


def test_a_long_history_is_kept_for_some_seconds() -> None:
    bucket = Bucket(1)
    for revision in range(2, 502):
        bucket.put(entry("a", revision))
    for _ in range(WATCH_RING_S - 1):
        assert bucket.settle()
        assert len(bucket.ring) == 500
    bucket.settle()
    assert len(bucket.ring) == WATCH_RING_OLDER
    assert bucket.since(bucket.oldest)[0].revision == 502 - WATCH_RING_OLDER
    assert not bucket.settle()
