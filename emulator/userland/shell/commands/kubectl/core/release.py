"""The releases of kubectl that machines have: one for each era."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import TabWriter

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.base.eras import KubectlVersion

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
    """The behaviors that differ between releases."""

    version: Mapping[str, str]
    # The minimum width of a table's columns.
    min_width: int = 10
    # Not 1.5: ``deployment.apps/web created`` instead of ``deployment "web" created``.
    names_groups: bool = True
    # 1.5 and 1.11 build their own tables, with the columns of this release.
    old_columns: str = ""
    # 1.5: ``describe`` has fewer fields, other labels, and aligns with tabs.
    has_old_describe: bool = False
    # 1.5 and 1.11: the pod conditions that ``describe`` shows.
    pod_conditions: tuple[str, ...] = ()
    # Not 1.5: ``delete`` waits until the object is gone.
    waits_for_deletion: bool = True
    # 1.5: ``cluster-info`` shows URLs below /api/v1/proxy.
    has_proxy_prefix: bool = False

    @property
    def describe_columns(self) -> TabWriter:
        """The alignment of descriptions."""
        return TabWriter(0, 8, 1, tabs=True) if self.has_old_describe else TabWriter(0, 8, 2)

    @property
    def is_current(self) -> bool:
        """Whether it prints the server's tables and today's messages."""
        return not self.old_columns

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
        """A line of ``kubectl version``; ``info`` is the server's response to /version."""
        if self.is_current:
            return f"{side} Version: {info.get('gitVersion', '')}\n"
        fields = ", ".join(f'{field}:"{info.get(key, "")}"' for field, key in _INFO.items())
        return f"{side} Version: version.Info{{{fields}}}\n"


def _info(version: str, commit: str, built: str, go: str) -> dict[str, str]:
    major, minor, _ = version.removeprefix("v").split(".")
    values = (major, minor, version, commit, "clean", built, go, "gc", "linux/amd64")
    return dict(zip(_INFO.values(), values, strict=True))


RELEASES: Final[Mapping[KubectlVersion, Release]] = {
    "1.5": Release(
        _info("v1.5.4", "7243c69eb523aa4377bce883e7c0dd76b84709a1", "2017-03-07T23:53:09Z",
              "go1.7.4"),
        names_groups=False,
        old_columns="1.5",
        has_old_describe=True,
        pod_conditions=("Initialized", "Ready", "PodScheduled"),
        waits_for_deletion=False,
        has_proxy_prefix=True,
    ),
    "1.11": Release(
        _info("v1.11.2", "bb9ffb1654d4a729bb4cec18ff088eacc153c239", "2018-08-07T23:17:28Z",
              "go1.10.3"),
        old_columns="1.11",
        pod_conditions=("Initialized", "Ready", "ContainersReady", "PodScheduled"),
    ),
    "1.37": Release(
        _info("v1.37.1", "f78e722310e50bcaca9276be22276d9e91d91308", "2026-09-23T17:10:04Z",
              "go1.26.8"),
        min_width=6,
    ),
}  # fmt: skip
