"""Assesses versions of CoreDNS's configuration that no pod has loaded.

A configuration is the Corefile and the files that it imports or reads.  A ``Version`` replaces some
of these files with what the ConfigMaps have now, or would have after an undo or an edit.  The
``Bench`` builds a server from it, which knows all Services.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.dry_run import DryRun
from podwire.emulator.userland.dns.core.own_names import OwnNames, own_names

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.userland.dns.core.checks import Check
    from podwire.emulator.userland.dns.core.corefile import ServerBlock
    from podwire.emulator.userland.dns.core.dry_run import Outcome
    from podwire.emulator.userland.dns.core.server import DnsServer, Environment
    from podwire.emulator.userland.dns.core.verdict import ConfigAssessment, Requirements

    Read = Callable[[str], str]
    ListDirectory = Callable[[str], list[str]]


class Replica(NamedTuple):
    """One run of CoreDNS; ``given`` must have no side effects.

    ``parse`` reads a text in the place of its Corefile, or that file for None, and finds imports
    with the two functions.  ``live`` is the server that was built from ``loaded``; None if it does
    not serve.
    """

    given: Environment
    parse: Callable[[str | None, Read, ListDirectory], list[ServerBlock]]
    listdir: ListDirectory
    loaded: Sequence[ServerBlock]
    live: DnsServer | None
    argv: Sequence[str] = ()


class Version(NamedTuple):
    """The text of the Corefile, unless it is the pod's own, and other files; None is no file."""

    corefile: str | None
    files: Mapping[str, str | None]

    def text_of(self, path: str) -> str:
        """Return the text of a file; the path "" stands for the Corefile."""
        return (self.files[path] if path else self.corefile) or ""

    def with_text(self, path: str, text: str) -> Version:
        """Return the version in which one file has another text."""
        if not path:
            return self._replace(corefile=text)
        return self._replace(files={**self.files, path: text})


class Bench:
    """Runs versions of the configuration in the place of a replica's."""

    def __init__(self, replica: Replica, requirements: Requirements, domain: str) -> None:
        # The cluster domain, which every version should serve.
        self.domain = domain
        self._replica = replica
        self._requirements = requirements

    def blocks(self, version: Version) -> list[ServerBlock]:
        """Parse a version; raises CorefileError."""
        listdir = self._directories(version)
        return self._replica.parse(version.corefile, self._reader(version), listdir)

    def assess(self, version: Version, checks: Sequence[Check]) -> ConfigAssessment:
        """Return the worst problem of a server that starts with a version."""
        requirements = self._requirements._replace(given=self._given(version))
        return requirements.verdict(lambda: self.blocks(version), checks)

    def outcomes(
        self, version: Version, checks: Sequence[Check], *, without_upstream: bool = False
    ) -> dict[Check, Outcome]:
        """Return the results of lookups; none if the version does not serve queries.

        For ``without_upstream``, see ``DryRun.unanswered``.
        """
        if not checks:
            return {}
        try:
            run = DryRun(self.blocks(version), self._given(version))
        except CorefileError:
            return {}
        port = run.port(self._requirements.hosts, self._requirements.port)
        if port is None:
            return {}
        look_up = run.unanswered if without_upstream else run.look_up
        return {check: outcome for check in checks if (outcome := look_up(port, check))}

    def own_names(self, version: Version) -> OwnNames:
        """Return the names that a version serves besides those of Services."""
        try:
            blocks = self.blocks(version)
        except CorefileError:
            return OwnNames([], [])
        services = sorted(self._requirements.given.cluster.services, key=_system_last)
        labels = [name for _, name in services]
        return own_names(
            blocks, self._requirements.port, self._reader(version), labels, self.domain
        )

    def _given(self, version: Version) -> Environment:
        return self._requirements.given._replace(read=self._reader(version))

    def _reader(self, version: Version) -> Read:
        def read(path: str) -> str:
            if path not in version.files:
                return self._replica.given.read(path)
            text = version.files[path]
            if text is None:
                raise FileNotFoundError(path)
            return text

        return read

    def _directories(self, version: Version) -> ListDirectory:
        def listdir(directory: str) -> list[str]:
            try:
                names = set(self._replica.listdir(directory))
            except OSError:
                names = set()
            for path, text in version.files.items():
                parent, name = posixpath.split(path)
                if parent == directory:
                    names = names - {name} if text is None else names | {name}
            return sorted(names)

        return listdir


def _system_last(service: tuple[str, str]) -> bool:
    return service[0] == "kube-system"
