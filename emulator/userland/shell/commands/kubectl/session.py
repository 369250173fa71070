"""One run of kubectl: its machine's shell, and the API server over that machine's network."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.responses import json_object, status_error
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig
from podwire.emulator.userland.shell.commands.kubectl.core.impersonation import (
    impersonation_headers,
)
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import (
    Kind,
    Selection,
    read_discovery,
    select,
)

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence

    import aiohttp

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release
    from podwire.emulator.userland.shell.commands.kubectl.machine import Host, Machine

AGGREGATED: Final = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
JSON: Final = "application/json"
VALIDATION: Final = {
    "true": "Strict", "strict": "Strict", "warn": "Warn", "false": "Ignore", "ignore": "Ignore",
}  # fmt: skip


class Session:
    """What the commands of kubectl need."""

    def __init__(
        self,
        ctx: Machine,
        release: Release,
        names: Sequence[str],
        args: Arguments,
        *,
        download: Callable[[str], Awaitable[bytes]],
        host: Host | None,
    ) -> None:
        """``names`` are the command and its subcommands; ``host`` is None on emulated machines.

        ``download`` returns the manifest at a URL.
        """
        self.ctx = ctx
        self.download = download
        self.host = host
        self.verb = names[0]
        self.see_help = f"See 'kubectl {' '.join(names)} -h' for help and examples"
        self.release = release
        self.args = args
        # A command in a pod has written something.
        self.has_output = False
        self.has_printed_object = False
        # Why objects of the manifests were left out.
        self.skipped: list[UsageError] = []
        self._config: KubeConfig | None = None
        self._client: RestClient | None = None
        self._kinds: list[Kind] = []
        self._warnings: set[str] = set()

    @property
    def config(self) -> KubeConfig:
        """The API server's address and the user; raises UsageError for a bad kubeconfig."""
        if self._config is None:
            self._config = self._read_config()
        return self._config

    def _read_config(self) -> KubeConfig:
        ctx, args = self.ctx, self.args
        names, needed = kubeconfig.paths(ctx.env, ctx.cwd, args.text("kubeconfig"))
        texts = {
            name: ctx.files.read(name).decode("utf-8", "replace")
            for name in names
            if needed or ctx.files.exists(name)
        }
        if texts:
            document = kubeconfig.read(texts, ctx.files.read)
            config = kubeconfig.choose(document, args.text("context"), ", ".join(texts))
            return kubeconfig.for_run(config, ctx.env)
        if self.host is not None:  # whatever listens on the default address is not the cluster
            raise UsageError(f"{', '.join(names)}: no such file or directory")
        return kubeconfig.of_pod(ctx.env, ctx.files.read) or kubeconfig.without_any()

    @property
    def client(self) -> RestClient:
        """The client, which connects at its first request."""
        if self._client is None:
            agent = f"kubectl/{self.release.version['gitVersion']}"
            self._client = RestClient(
                self.config,
                rng=self.ctx.rng,
                network=self.ctx.network,
                user_agent=agent,
                headers=impersonation_headers(self.args),
                timeout_s=self._request_timeout_s(),
            )
            if self.release.is_current:
                self._client.on_warning = self._print_warning
        return self._client

    def _print_warning(self, path: str, text: str) -> None:
        """Print a warning of the API server, once for all objects as kubectl does."""
        if text not in self._warnings:
            self._warnings.add(text)
            self.ctx.err(f"Warning: {text}\n")

    def _request_timeout_s(self) -> float | None:
        """Return ``--request-timeout``, where a plain number means seconds."""
        text = self.args.text("request-timeout")
        return int(text) if text.isdecimal() else self.args.duration_s("request-timeout", 0.0)

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()

    @property
    def namespace(self) -> str:
        """That of ``--namespace`` or the kubeconfig; empty with ``--all-namespaces``."""
        if self.args.on("all-namespaces"):
            return ""
        return self.args.text("namespace") or self.config.namespace

    async def kinds(self) -> list[Kind]:
        """All kinds that the server serves, the core group's first."""
        if not self._kinds:
            for path in ("/api", "/apis"):
                found = await self.request("GET", path, accept=AGGREGATED)
                self._kinds += read_discovery(found)
        return self._kinds

    async def select(self, words: Sequence[str]) -> list[Selection]:
        """The kinds and names of the operands; raises UsageError."""
        found = select(await self.kinds(), words)
        # The selector of expose is that of the new Service.
        selects = self.args.text("selector") or self.args.text("field-selector")
        if selects and self.verb != "expose" and any(each.names for each in found):
            raise UsageError("name cannot be provided when a selector is specified")
        by_name = [each for each in found if each.names and each.kind.resource.namespaced]
        if by_name and self.args.on("all-namespaces"):
            raise UsageError("a resource cannot be retrieved by name across all namespaces")
        return found

    @property
    def dry_run(self) -> bool:
        """Whether ``--dry-run`` forbids changes; raises UsageError."""
        value = self.args.text("dry-run", "none")
        if value not in ("none", "client", "server") and parse_bool(value) is None:
            raise UsageError(
                f'Invalid dry-run value ({value}). Must be "none", "server", or "client".'
            )
        return value != "none" and parse_bool(value) is not False

    @property
    def is_client_only(self) -> bool:
        """Whether changes must not be sent to the server, not even as a dry run."""
        on_server = self.args.text("dry-run") == "server"
        if on_server and self.args.on("local"):
            raise UsageError(
                "cannot specify --local and --dry-run=server - did you mean --dry-run=client?"
            )
        return (self.dry_run and not on_server) or self.args.on("local")

    @property
    def dry_run_note(self) -> str:
        """What follows the report of a change that was not stored."""
        if not self.dry_run:
            return ""
        return " (dry run)" if self.is_client_only else " (server dry run)"

    def read_file(self, name: str) -> bytes:
        """Read a file that a flag names; raise UsageError."""
        try:
            return self.ctx.files.read(self.ctx.path(name))
        except OSError as error:
            reason = (error.strerror or "no such file or directory").lower()
            raise UsageError(f"error reading {name}: {reason}") from None

    def write_params(self) -> dict[str, str]:
        """Return the query parameters that the flags of a write select; raise UsageError."""
        params = {"dryRun": "All"} if self.dry_run else {}
        if manager := self.args.text("field-manager") or self._default_manager():
            params["fieldManager"] = manager
        if level := self.args.text("validate"):
            if level not in VALIDATION:
                raise UsageError(
                    f'invalid - validate option "{level}"; must be one of: strict (or true), '
                    "warn, ignore (or false)"
                )
            params["fieldValidation"] = VALIDATION[level]
        return params

    def _default_manager(self) -> str:
        """Return the command's field manager; "" leaves it to the server, which says "kubectl"."""
        if not self.release.is_current or self.verb in ("cordon", "drain", "scale", "uncordon"):
            return ""
        if self.verb == "apply":
            return "" if self.args.on("server-side") else "kubectl-client-side-apply"
        return f"kubectl-{self.verb}"

    async def request(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        body: Any = None,
        content: str = JSON,
        accept: str = JSON,
    ) -> Object:
        """Send a request once.

        Raises ApiError for a failure Status and ApiUnreachableError without an answer.
        """
        headers = {"Accept": accept}
        data = None
        if body is not None:
            headers["Content-Type"] = content
            data = json.dumps(body).encode()
        response = await self.client.raw(method, path, params=params, body=data, headers=headers)
        if response.status >= 400:
            raise status_error(response.status, response.body, response.headers)
        return json_object(response.body, method, path)

    async def get_or_none(self, path: str) -> Object | None:
        """Read an object; return None if it does not exist."""
        try:
            return await self.request("GET", path)
        except ApiError as error:
            if error.is_not_found:
                return None
            raise

    async def list_objects(
        self, resource: Resource, namespace: str, *, labels: str = "", fields: str = ""
    ) -> list[Object]:
        """List the objects that match a label selector and a field selector."""
        selectors = {"labelSelector": labels, "fieldSelector": fields}
        params = {name: value for name, value in selectors.items() if value}
        found = await self.request("GET", resource.path(namespace), params=params)
        return list(found.get("items") or ())


async def lines_of(content: aiohttp.StreamReader) -> AsyncIterator[bytes]:
    """The lines of an answer, of any length; aiohttp's own iteration has a limit."""
    buffer = b""
    async for data in content.iter_any():
        *whole, buffer = (buffer + data).split(b"\n")
        for line in whole:
            yield line
    if buffer:
        yield buffer
