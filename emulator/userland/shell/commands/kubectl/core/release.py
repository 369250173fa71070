"""The releases of kubectl that machines have: one for each era."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import TabWriter

if TYPE_CHECKING:
    from collections.abc import Mapping

# The fields of version.Info as Go prints them, and their names in JSON.
_INFO: Final = {
    "Major": "major",
    "Minor": "minor",
    "GitVersion": "gitVersion",
    "GitCommit": "gitCommit",
    "GitTreeState": "gitTreeState",
    "BuildDate": "buildDate",
    "GoVersion": "goVersion",
    "Compiler": "compiler",
    "Platform": "platform",
}


class Release(NamedTuple):
    """What differs between releases, beside their tables and descriptions.

    ``min_width`` is that of a table's columns.  ``names_groups`` is False where messages say
    ``deployment "web" created`` and not ``deployment.apps/web created``.
    """

    era: str
    version: Mapping[str, str]
    min_width: int = 10
    names_groups: bool = True

    @property
    def describe_columns(self) -> TabWriter:
        """How descriptions are aligned: with tab characters in 2017."""
        return TabWriter(0, 8, 1, tabs=True) if self.era == "2017" else TabWriter(0, 8, 2)

    @property
    def is_current(self) -> bool:
        """It prints the tables that the server makes."""
        return self.era == "modern"

    def done(self, kind: str, name: str, what: str) -> str:
        """``deployment.apps/web created``; ``kind`` is ``deployment.apps``."""
        if self.names_groups:
            return f"{kind}/{name} {what}\n"
        return f'{kind.partition(".")[0]} "{name}" {what}\n'

    def deleted(self, kind: str, name: str, namespace: str, what: str = "deleted") -> str:
        """``deployment.apps "web" deleted``, today with its namespace."""
        shown = kind if self.names_groups else kind.partition(".")[0]
        where = f" from {namespace} namespace" if namespace and self.is_current else ""
        return f'{shown} "{name}" {what}{where}\n'

    def warn_of_skew(self, info: Mapping[str, Any]) -> str:
        """A line if the server's minor version differs by more than one, else nothing."""
        own, other = self.version["minor"], str(info.get("minor", "")).rstrip("+")
        if not other.isdecimal() or abs(int(own) - int(other)) <= 1:
            return ""
        return (
            f"Warning: version difference between client ({self.version['major']}.{own}) and "
            f"server ({info.get('major')}.{other}) exceeds the supported minor version skew of "
            "+/-1\n"
        )

    def describe_version(self, info: Mapping[str, Any], side: str) -> str:
        """A line of ``kubectl version``; ``info`` is what the server says at /version."""
        if self.is_current:
            return f"{side} Version: {info.get('gitVersion', '')}\n"
        fields = ", ".join(f'{field}:"{info.get(key, "")}"' for field, key in _INFO.items())
        return f"{side} Version: version.Info{{{fields}}}\n"


def _info(version: str, commit: str, built: str, go: str) -> dict[str, str]:
    major, minor, _ = version.removeprefix("v").split(".")
    values = (major, minor, version, commit, "clean", built, go, "gc", "linux/amd64")
    return dict(zip(_INFO.values(), values, strict=True))


RELEASES: Final[Mapping[str, Release]] = {
    "2017": Release(
        "2017",
        _info("v1.5.4", "7243c69eb523aa4377bce883e7c0dd76b84709a1", "2017-03-07T23:53:09Z",
              "go1.7.4"),
        names_groups=False,
    ),
    "2018": Release(
        "2018",
        _info("v1.11.2", "bb9ffb1654d4a729bb4cec18ff088eacc153c239", "2018-08-07T23:17:28Z",
              "go1.10.3"),
    ),
    "modern": Release(
        "modern",
        _info("v1.37.1", "f78e722310e50bcaca9276be22276d9e91d91308", "2026-09-23T17:10:04Z",
              "go1.26.8"),
        min_width=6,
    ),
}  # fmt: skip
