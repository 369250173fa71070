"""Writes the files of ``podwire trace --svg`` and ``--html``."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.causes import diagnose, lasting
from podwire.diagnosis.core.diffs.remedies import with_full_remedy
from podwire.diagnosis.gather import gather
from podwire.emulator.base.errors import PodwireError
from podwire.map.core.probe.document import as_html, as_svg
from podwire.map.core.snapshot import Snapshot
from podwire.map.styles import stylesheet

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.diagnosis.trace_result import Traced
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.rest import RestClient

_FORMATS: Final = {"--svg": as_svg, "--html": as_html}


async def snapshot_for(traced: Traced, api: RestClient, status: ClusterStatus) -> Snapshot:
    """Return the whole cluster, of which a delivered trace has seen only a part."""
    evidence = traced.evidence
    if traced.delivered:
        evidence = await gather(api, status)
    evidence = evidence.of_version(traced.evidence.version)
    # One reading cannot tell a fault from a cluster that is still converging, so a finding that may
    # be transient is shown only if the trace has met it.
    confirmed = [traced.finding] if traced.finding else []
    findings = lasting(diagnose(evidence), confirmed)
    return Snapshot(evidence, findings=tuple(with_full_remedy(e, evidence) for e in findings))


def write(files: Mapping[str, str], traced: Traced, snapshot: Snapshot) -> None:
    """Write the file of each option; raises PodwireError."""
    css = stylesheet("probe.css", "trace-file.css")
    for option, name in files.items():
        content = _FORMATS[option](traced, snapshot, css)
        try:
            Path(name).write_text(content, encoding="utf-8")
        except OSError as error:
            raise PodwireError(f"{option}: cannot write {name!r}: {error.strerror}") from None
