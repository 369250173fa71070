"""Finds the edit of a pod's settings that has made it call a name or port which does not exist."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.calls.necessity import has_word
from podwire.diagnosis.core.changes.blame import with_undo
from podwire.diagnosis.core.changes.scope import sources_of
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.model.finding import FindingKind, remedy_in
from podwire.diagnosis.core.services.activity import is_loopback

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.container_activity import FailedCall
    from podwire.emulator.kube.changes.undo import Undo

_OF_HOSTS: Final = (
    FindingKind.NAME_UNKNOWN,
    FindingKind.NAME_MISSPELLED,
    FindingKind.NAME_NAMESPACE,
    FindingKind.NAME_DOMAIN,
    FindingKind.NAME_NO_HOST,
    FindingKind.NAME_NOT_A_SERVICE,
    FindingKind.UNUSED_ADDRESS,
)
_OF_PORTS: Final = (FindingKind.SERVICE_PORT, FindingKind.HEADLESS_PORT)


def with_edited_target(
    cause: Finding, call: FailedCall, pod: Object, evidence: Evidence
) -> Finding:
    """Return the cause of a pod's call, with the edit that has written its wrong target."""
    if is_loopback(call):
        words = ["localhost", call["address"], str(call["port"])]
    elif cause.kind in _OF_PORTS:
        words = [str(call["port"])]
    elif cause.kind in _OF_HOSTS:
        words = [call["name"] or call["address"]]
    else:
        return cause
    # The target was right until a change of the server's side.
    if any(remedy_in(cause).runs(change.undo) for change in cause.changes):
        return cause
    edits = search(evidence).about(*sources_of(pod))
    edit = edits.first(lambda undo: any(_has_added(word, undo) for word in words))
    return with_undo(cause, edit, [pod]) if edit else cause


def _has_added(word: str, undo: Undo) -> bool:
    # The text "db.shop" does not make a program look up "db".
    def is_in(value: object) -> bool:
        return has_word(str(value).replace(f"{word}.", ""), word)

    is_edit = undo.current is not None and undo.result is not None
    return is_edit and any(
        is_in(part.after) and not is_in(part.before) for part in undo.differences
    )
