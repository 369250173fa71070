"""A speaker container: enables the node's speaker, shows its log, and writes its status objects."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
from typing import TYPE_CHECKING, Final

from podwire.agents.metallb.core.options import LEVELS, MemberlistOptions, Options
from podwire.agents.metallb.statuses import write_statuses
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.go.flags import flag_value, has_switch
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.meta import format_time
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.kube.metallb.installation import IGNORE_EXCLUSION
from podwire.emulator.net.addr import is_port
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT, in_cluster_client

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.metallb.state import Announced, SpeakerState
    from podwire.emulator.userland.workloads.context import ContainerContext

# Status objects that were deleted or changed are restored at this interval.
RESYNC_S: Final = 60.0
RETRY_S: Final = 5.0


def read_options(ctx: ContainerContext) -> Options:
    """Read the flags, whose defaults are environment variables; raises UsageError."""

    def setting(flag: str, variable: str) -> str:
        return flag_value(ctx.argv, flag, ctx.env.get(f"METALLB_{variable}", ""))

    if (level := flag_value(ctx.argv, "log-level", "info")) not in LEVELS:
        raise UsageError(f"invalid log level {level!r}; use one of {', '.join(LEVELS)}")
    if (port := setting("ml-bindport", "ML_BIND_PORT")) and not is_port(port):
        raise UsageError(f"unable to parse ml-bindport {port!r}; use a port number")
    secret = ctx.env.get("METALLB_ML_SECRET_KEY", "").encode()
    if path := setting("ml-secret-key-path", "ML_SECRET_KEY_PATH"):
        try:
            secret = ctx.files.read(f"{path}/secretkey")
        except OSError:
            raise UsageError(f"cannot read the memberlist secret key {path}/secretkey") from None
    memberlist = None
    if setting("ml-bindaddr", "ML_BIND_ADDR") and setting("ml-labels", "ML_LABELS"):
        profile = "wan" if has_switch(ctx.argv, "ml-wan-config") else "lan"
        key = secret and hashlib.sha256(secret).digest()
        memberlist = MemberlistOptions(int(port or 0), key, profile)
    namespace = setting("namespace", "NAMESPACE")
    with contextlib.suppress(OSError):
        namespace = namespace or ctx.files.read(f"{ACCOUNT}/namespace").decode()
    ignores_exclusion = has_switch(ctx.argv, IGNORE_EXCLUSION)
    return Options(setting("pod-name", "POD_NAME"), namespace, level, ignores_exclusion, memberlist)


class SpeakerPod:
    """One run of the container; raises UsageError if its settings are invalid."""

    def __init__(self, ctx: ContainerContext, state: SpeakerState) -> None:
        self._ctx = ctx
        self._state = state
        self._options = read_options(ctx)
        self._logged: dict[str, Mapping[str, Announced]] = {}
        self._unwritten = asyncio.Event()

    def log(self, level: str, message: str, **fields: object) -> None:
        """Write a line in MetalLB's format."""
        if LEVELS.index(level) >= LEVELS.index(self._options.log_level):
            fields |= {"level": level, "msg": message, "ts": format_time(self._ctx.clock.time())}
            self._ctx.print(json.dumps(fields, sort_keys=True, separators=(",", ":")))

    async def run(self) -> int:
        """Run until cancelled."""
        state = self._state
        self.log("info", "MetalLB speaker starting")
        if self._options.memberlist is None:
            self.log("info", "memberlist is disabled; it needs ml-bindaddr and ml-labels")
        state.pods.append(self._options)
        state.watchers.append(self._changed)
        try:
            state.changed()
            while True:
                self._unwritten.clear()
                await wait_for_event(self._unwritten, await self._write_statuses())
        finally:
            state.watchers.remove(self._changed)
            state.pods.remove(self._options)
            state.was_killed = not self._ctx.stop.is_set()
            state.changed()

    def _changed(self) -> None:
        for protocol, services in self._state.announced.items():
            former, self._logged[protocol] = self._logged.get(protocol, {}), services
            if services != former:
                self._unwritten.set()
            for key, each in services.items():
                if key not in former or former[key].ips != each.ips:
                    fields = {"ips": each.ips, "protocol": protocol, "service": key}
                    self.log(
                        "info", "service has IP, announcing", event="serviceAnnounced", **fields
                    )
            for key in (each for each in former if each not in services):
                fields = {"ips": former[key].ips, "protocol": protocol, "service": key}
                message = "withdrawing service announcement"
                self.log("info", message, event="serviceWithdrawn", **fields)

    async def _write_statuses(self) -> float | None:
        """Write with the pod's service account, and return the time until the next attempt."""
        if not self._options.pod:  # releases without status objects do not pass the pod's name
            return None
        try:
            async with in_cluster_client(self._ctx, "speaker") as client:
                pod = await client.get(PODS, self._options.namespace, self._options.pod)
                for protocol, services in [*self._state.announced.items()]:
                    await write_statuses(client, pod, protocol, services)
        except (PodwireError, OSError) as error:
            self.log("error", "failed to update the status objects", error=str(error))
            return RETRY_S
        return RESYNC_S if any(self._state.announced.values()) else None
