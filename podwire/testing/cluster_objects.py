"""The methods of ``podwire.Cluster`` for API objects, commands and logs."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Final, Literal, overload

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.user_warnings import deferred_warnings
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.pod_references import locate_pod
from podwire.emulator.kube.client.resource import NODES, PODS, SERVICES
from podwire.testing.advice import advised, explain_state, state_of_service
from podwire.testing.blocks import check_switches, check_text
from podwire.testing.cluster_lifecycle import ClusterLifecycle
from podwire.testing.commands import check_exit_code
from podwire.testing.conditions import (
    UnreachableError,
    concerns_exit,
    parse_condition,
    why_unreachable,
)
from podwire.testing.forwarding import until_forwarded
from podwire.testing.known_exits import Awareness
from podwire.testing.objects import read_manifest
from podwire.testing.readiness import ReadinessWait, asks_for_readiness
from podwire.testing.watches import time_limit, until, until_served

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.testing.objects import Manifest
    from podwire.testing.observed import Completed

# The default timeout of operations.
TIMEOUT_S: Final = 30.0
DNS_NAMESPACE: Final = "kube-system"
DNS_SERVICE: Final = "kube-dns"
# How long an operation that may not need cluster DNS waits for it; it starts within a second.
DNS_START_S: Final = 10.0


def _runs_containers(obj: Object) -> bool:
    """Return whether an object is a pod, or has a template of pods or Jobs."""
    return obj.get("kind") == "Pod" or any(
        dig(obj, "spec", name) for name in ("template", "jobTemplate")
    )


def _has_endpoints(obj: Object) -> bool:
    """Return whether an object is a Service, or has pods that a Service may select."""
    return obj.get("kind") == "Service" or _runs_containers(obj)


class ClusterObjects(ClusterLifecycle):
    """Objects, and commands in pods and on nodes."""

    async def apply(self, manifest: Manifest, *, namespace: str = "default") -> list[Object]:
        """Create or update objects with server-side apply, and return them as stored.

        ``manifest`` is the path of a file or directory, a YAML or JSON string (multi-line, or
        starting with ``{``), a mapping, or an iterable of mappings.  ``namespace`` applies to
        objects that have none.  Text is read as by kubectl; a key with two different values causes
        a ``PodwireWarning``, as does each warning of the API server.

        Raises ``ApiError`` if an object is rejected, for example for an unknown field.
        """
        with deferred_warnings():
            objects = read_manifest(manifest)
            if any(map(_runs_containers, objects)):
                await self._let_dns_start()
            return await self._api.apply(objects, namespace)

    async def _let_dns_start(self) -> None:
        """Wait once for cluster DNS, so that a test's first lookup does not precede it.

        The start itself does not wait, because many tests never resolve a name.
        """
        is_expected = self.has_dns and self._installs_network and not self._supervision.faults
        if is_expected and not self._has_awaited_dns:
            # The test may have broken it on purpose; any other error recurs in the operation.
            with contextlib.suppress(PodwireError, OSError):
                await self._until_dns(DNS_START_S)

    async def _until_dns(self, timeout_s: float = TIMEOUT_S) -> None:
        """Wait for cluster DNS, which starts when the cluster is up already."""
        missing = "cluster DNS did not become available on all nodes"
        advice = "check the pods in the namespace kube-system, or use Cluster(dns=False)"
        try:
            async with time_limit(timeout_s, missing, advice):
                await until_served(self._api.client, self._machines, DNS_NAMESPACE, DNS_SERVICE)
        finally:
            self._has_awaited_dns = True

    async def get(self, name: str, *, namespace: str = "default") -> Object:
        """Return the object ``KIND/NAME``, such as ``deployment/web``, as a dictionary.

        Raises ``ApiError`` if it does not exist.
        """
        resource, namespace, name = await self._resolve(name, namespace)
        async with advised(self._api, namespace):
            found = await self._api.client.get(resource, namespace, name)
        if resource == PODS:
            self._known_exits.note(found, Awareness.READ)
        return found

    async def delete(self, name: str, *, namespace: str = "default") -> None:
        """Delete the object ``KIND/NAME`` and its dependents, without waiting for them.

        Raises ``ApiError`` if it does not exist.
        """
        resource, namespace, name = await self._resolve(name, namespace)
        client = self._api.client
        with deferred_warnings():
            async with advised(self._api, namespace):
                await client.delete(resource, namespace, name, propagation_policy="Background")

    @overload
    async def wait(  # type: ignore[overload-overlap]  # "delete" is a str too
        self,
        name: str,
        condition: Literal["delete"],
        *,
        namespace: str = "default",
        timeout: float = TIMEOUT_S,
    ) -> None: ...

    @overload
    async def wait(
        self,
        name: str,
        condition: str = "ready",
        *,
        namespace: str = "default",
        timeout: float = TIMEOUT_S,
    ) -> Object: ...

    async def wait(
        self,
        name: str,
        condition: str = "ready",
        *,
        namespace: str = "default",
        timeout: float = TIMEOUT_S,
    ) -> Object | None:
        """Wait until the object ``KIND/NAME`` meets a condition; return it, or None if deleted.

        ``condition`` is ``ready`` (a pod is ready, a rollout is complete, a Job has succeeded),
        ``served`` (all nodes forward a Service's traffic to its pods), or a condition of
        ``kubectl wait --for``: ``create``, ``delete``, ``condition=Available`` or
        ``jsonpath={.status.x}=1``.  In a block of ``serve`` or ``run``, it also waits until the
        object's Services are served; during a fault, for at most 2 s.

        Raises ``TimeoutError`` with the last status after ``timeout`` seconds.  If the condition
        can no longer be met, as for a failed Job or a missing image, that error is raised
        immediately, and is also a ``PodwireError``.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        if asks_for_readiness(condition):
            found = await self._until_ready(name, condition, namespace, timeout)
        else:
            found = await self._wait(name, condition, namespace, timeout, is_by_test=True)
        has_programs = self._supervision.running_blocks or self._image_blocks.open
        if has_programs and (found is None or _has_endpoints(found)):
            try:
                async with asyncio.timeout_at(deadline):
                    await until_forwarded(self._api.client, self._machines, namespace, found)
            except TimeoutError:
                raise TimeoutError(
                    f"{name}: {condition}, but not all nodes forward to the ready pods within "
                    f"{timeout:g} s: pass a longer timeout, or see cluster.diagnose()"
                ) from None
        return found

    async def _until_ready(
        self, name: str, condition: str, namespace: str, timeout_s: float
    ) -> Object | None:
        read = functools.partial(self._find_named, name, namespace)
        readiness = ReadinessWait(self._machines, self._api, self._image_blocks, namespace, read)
        loop = asyncio.get_running_loop()
        began_at = loop.time()
        async with readiness.ending_early(f"{name}: will never be {condition}"):
            found = await self._wait(name, condition, namespace, timeout_s, is_by_test=True)
            if found is not None and self._image_blocks.open:
                left_s = began_at + timeout_s - loop.time()
                missing = f"{name}: not serving within {timeout_s:g} s"
                await readiness.until_serving(
                    found, missing, left_s, needs_all=condition == "ready"
                )
        return found

    async def _find_named(self, name: str, namespace: str) -> Object:
        return await self._api.client.get(*await self._resolve(name, namespace))

    async def _wait(
        self,
        name: str,
        condition: str,
        namespace: str,
        timeout: float = TIMEOUT_S,
        *,
        is_by_test: bool = False,
    ) -> Object | None:
        """Wait for a condition; only the test's own wait makes an exit known to it."""
        resource, namespace, key = await self._resolve(name, namespace)
        if condition == "served" and resource == SERVICES:
            return await self._until_service_is_served(namespace, key, timeout)
        is_met = parse_condition(condition)
        last: dict[str, Object] = {}
        missing = "the API server has not responded"

        def look(found: dict[str, Object]) -> bool:
            nonlocal missing
            missing = "it does not exist"
            last.clear()
            last.update(found)
            return is_met(found.get(key)) or bool(why_unreachable(found.get(key), condition))

        try:
            async with asyncio.timeout(timeout):
                await until(self._api.client, resource, namespace, look, name=key)
        except TimeoutError:
            state = missing
            if key in last:
                state = await explain_state(self._api, last[key])
            raise TimeoutError(f"{name}: not {condition} within {timeout:g} s: {state}") from None
        if is_by_test and resource == PODS and key in last:
            if not is_met(last[key]):
                self._known_exits.note(last[key], Awareness.REPORTED)  # by the error below
            elif concerns_exit(condition):
                self._known_exits.note(last[key], Awareness.AWAITED)
        if not is_met(last.get(key)):
            reason = printable(why_unreachable(last[key], condition))
            state = await explain_state(self._api, last[key])
            raise UnreachableError(f"{name}: will never be {condition}: {reason}; {state}")
        return last.get(key)

    async def _until_service_is_served(self, namespace: str, name: str, timeout_s: float) -> Object:
        client = self._api.client
        missing = f"service/{name}: not all nodes forward its traffic to a pod"
        advice = f"check cluster.get('service/{name}') and cluster.get('endpoints/{name}')"
        state = functools.partial(state_of_service, self._api, namespace, name)
        async with time_limit(timeout_s, missing, advice, state):
            found = await until(client, SERVICES, namespace, bool, name=name)
            await until_served(client, self._machines, namespace, name)
        return found[name]

    async def _resolve(self, name: str, namespace: str) -> tuple[Resource, str, str]:
        kind, slash, key = name.partition("/")
        if not slash:
            raise UsageError(f"{name!r}: expected KIND/NAME, such as deployment/web")
        resource = (await self._api.kind(kind)).resource
        key = self._machines.node_name(key) if resource == NODES else key
        return resource, namespace if resource.namespaced else "", key

    async def exec(
        self,
        where: str,
        *argv: str,
        stdin: str = "",
        container: str = "",
        namespace: str = "default",
        check: bool = False,
    ) -> Completed:
        """Run a command in a pod or on a node, and return its ``Completed`` result.

        ``where`` is a node (like ``podwire exec``) or a pod in ``namespace`` (like ``kubectl
        exec``).  ``argv`` is the command and its arguments, and ``stdin`` its standard input.
        ``container`` selects a container of the pod.  A workload such as ``deployment/web``,
        ``service/web`` or a label selector means one of its pods, a ready one if possible; without
        any it raises ``UsageError``.

        A non-zero exit code is an error only with ``check=True``, which raises ``PodwireError``
        with the end of the output.  Raises ``ApiError`` if the pod does not exist, and
        ``PodwireError`` if the command cannot be started, for example because the node has
        crashed, hangs or is powered off.
        """
        check_switches(check=check)
        for word in (where, *argv):
            check_text("exec", word, "pass each word as a separate argument")
        if (machine := self._machines.find(where)) is not None:
            self._machines.counted_faults.note_command(machine["name"])
            done = await self._machines.run_on_node(where, argv, stdin)
        else:
            api = self._api.client
            await self._let_dns_start()
            async with advised(self._api, namespace):
                namespace, pod = await locate_pod(api, where, namespace)
                self._machines.counted_faults.note_command(f"{namespace}/{pod}")
                done = await self._machines.run_in_pod(api, namespace, pod, argv, container, stdin)
        if check:
            check_exit_code(where, argv, done)
        return done

    async def logs(
        self,
        pod: str,
        *,
        container: str = "",
        previous: bool = False,
        namespace: str = "default",
    ) -> str:
        """Return the log that a container has written so far, like ``kubectl logs``.

        ``pod`` and ``namespace`` name a pod as for ``exec``; ``container`` selects a container.
        With ``previous=True``, the log is that of the instance before the last restart.

        Raises ``ApiError`` if the pod does not exist, and ``PodwireError`` if there is no such log.
        """
        check_switches(previous=previous)
        client = self._api.client
        async with advised(self._api, namespace):
            namespace, pod = await locate_pod(client, pod, namespace)
            return await self._machines.logs(client, namespace, pod, container, previous)
