"""kubectl config: shows and changes the kubeconfig."""

from __future__ import annotations

import base64
import posixpath
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig, output
from podwire.emulator.userland.shell.commands.kubectl.core.documents import to_yaml
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, SWITCH, Verb, group

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.session import Session

# Fields that ``view`` does not show without --raw.
SECRETS: Final = {
    "certificate-authority-data": "DATA+OMITTED",
    "client-certificate-data": "DATA+OMITTED",
    "client-key-data": "DATA+OMITTED",
    "token": "REDACTED",
    "password": "REDACTED",
}
# The flags of set-context, set-cluster and set-credentials.  Each sets the field of its name.
_FIELDS: Final = {
    "context": ("cluster", "user", "namespace"),
    "cluster": ("server", "certificate-authority", "tls-server-name", "insecure-skip-tls-verify"),
    "user": ("client-certificate", "client-key", "token", "username", "password"),
}


class _Kubeconfigs:
    """The files that kubectl reads, separately and merged."""

    def __init__(self, kube: Session) -> None:
        ctx = kube.ctx
        self._kube = kube
        paths, _ = kubeconfig.paths(ctx.env, ctx.cwd, kube.args.text("kubeconfig"))
        texts = {
            path: ctx.files.read(path).decode("utf-8", "replace")
            for path in paths
            if ctx.files.exists(path)
        }
        self.merged = kubeconfig.read(texts, None)
        self.current: str = self.merged.get("current-context") or ""
        self.files: dict[str, Object] = {
            path: (load_yaml(text, repeated_keys=True) or [{}])[0] or {}
            for path, text in texts.items()
        } or {paths[0]: {"apiVersion": "v1", "kind": "Config"}}
        # It gets new entries, and the name of the current context.
        self.first = next(iter(self.files))

    def entries(self, section: str) -> dict[str, Object]:
        """Return the contexts, the clusters or the users, ordered by name."""
        listed = self.merged[f"{section}s"]
        by_name = {str(each.get("name", "")): each[section] for each in reversed(listed)}
        return dict(sorted(by_name.items()))

    def find(self, section: str, name: str) -> tuple[str, Object | None]:
        """Return the file that defines an entry, and that entry; else the first file and None."""
        for path, document in self.files.items():
            for entry in document.get(f"{section}s") or ():
                if isinstance(entry, dict) and entry.get("name") == name:
                    return path, entry
        return self.first, None

    def save(self, path: str) -> None:
        self._kube.ctx.files.write(path, to_yaml(self.files[path], self._kube.release).encode())


def _operands(kube: Session, count: int) -> list[str]:
    if len(kube.args.words) != count:
        raise UsageError(f"Unexpected args: [{' '.join(kube.args.words)}]\n{kube.see_help}")
    return kube.args.words


async def _view(kube: Session) -> int:
    args = kube.args
    _operands(kube, 0)
    configs = _Kubeconfigs(kube)
    sections = {section: configs.entries(section) for section in _FIELDS}
    current = configs.current
    if args.on("minify"):
        current = args.text("context") or current
        sections = _minified(sections, current)
    document: Object = {"apiVersion": "v1", "kind": "Config", "current-context": current}
    for section, entries in sections.items():
        for name, fields in entries.items() if args.on("flatten") else ():
            path, _ = configs.find(section, name)
            kubeconfig.embed(fields, posixpath.dirname(path), kube.ctx.files.read)
        listed = [{"name": name, section: fields} for name, fields in entries.items()]
        document[f"{section}s"] = listed or None
    if not kube.release.is_current:
        document["preferences"] = {}
    if not args.on("raw") and not args.on("flatten"):
        document = _without_secrets(document)
    kube.ctx.out(output.render_document(output_format(kube) or "yaml", document, kube.release))
    return 0


def _minified(sections: dict[str, dict[str, Object]], name: str) -> dict[str, dict[str, Object]]:
    """Return only one context, with its cluster and its user."""
    if not name:
        raise UsageError("current-context must exist in order to minify")
    if name not in sections["context"]:
        raise UsageError(f"cannot locate context {name}")
    used = {**sections["context"][name], "context": name}
    return {
        section: {key: fields for key, fields in entries.items() if key == used.get(section)}
        for section, entries in sections.items()
    }


def _without_secrets(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: SECRETS.get(key) or _without_secrets(each) for key, each in value.items()}
    return [_without_secrets(each) for each in value] if isinstance(value, list) else value


async def _current_context(kube: Session) -> int:
    _operands(kube, 0)
    if not (name := _Kubeconfigs(kube).current):
        raise UsageError("current-context is not set")
    kube.ctx.out(f"{name}\n")
    return 0


async def _get_contexts(kube: Session) -> int:
    args, configs = kube.args, _Kubeconfigs(kube)
    if args.text("output") not in ("", "name"):
        raise UsageError(
            f"--output {args.text('output')} is not available in kubectl config get-contexts"
        )
    contexts = configs.entries("context")
    if missing := [name for name in args.words if name not in contexts]:
        raise UsageError(f"context {missing[0]} not found")
    names = sorted(args.words or contexts)
    if args.text("output"):
        kube.ctx.out("".join(f"{name}\n" for name in names))
        return 0
    rows = (
        [] if args.on("no-headers") else [["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]]
    )
    for name in names:
        fields = [str(contexts[name].get(field, "")) for field in _FIELDS["context"]]
        rows.append(["*" if name == configs.current else "", name, *fields])
    kube.ctx.out(Columns(kube.release.min_width).align(rows))
    return 0


async def _get_names(section: str, kube: Session) -> int:
    _operands(kube, 0)
    kube.ctx.out("".join(f"{name}\n" for name in ("NAME", *_Kubeconfigs(kube).entries(section))))
    return 0


async def _use_context(kube: Session) -> int:
    (name,), configs = _operands(kube, 1), _Kubeconfigs(kube)
    if name not in configs.entries("context"):
        raise UsageError(f'no context exists with the name: "{name}"')
    configs.files[configs.first]["current-context"] = name
    configs.save(configs.first)
    kube.ctx.out(f'Switched to context "{name}".\n')
    return 0


async def _set(section: str, kube: Session) -> int:
    """Create or change a context, a cluster or a user, in the file that defines it."""
    configs = _Kubeconfigs(kube)
    (name,) = _operands(kube, 0 if kube.args.on("current") else 1) or [configs.current]
    if not name:
        raise UsageError("no current context is set")
    path, entry = configs.find(section, name)
    outcome = "set" if section != "context" else "created" if entry is None else "modified"
    if entry is None:
        entry, document = {"name": name}, configs.files[path]
        document[f"{section}s"] = [*(document.get(f"{section}s") or ()), entry]
    fields = entry.get(section) or {}
    for flag in _FIELDS[section]:
        if flag in kube.args.options:
            fields |= _fields_for(kube, flag, posixpath.dirname(path) or ".")
    entry[section] = {field: value for field, value in fields.items() if value}
    configs.save(path)
    kube.ctx.out(f'{section.title()} "{name}" {outcome}.\n')
    return 0


def _fields_for(kube: Session, flag: str, directory: str) -> Object:
    """Return the fields that a flag sets, with None for those that it replaces."""
    value = kube.args.text(flag)
    if flag == "insecure-skip-tls-verify":
        skips = kube.args.on(flag)
        replaced = ("certificate-authority", "certificate-authority-data") if skips else ()
        return {flag: skips, **dict.fromkeys(replaced)}
    if flag not in kubeconfig.FILE_FIELDS or not value:
        return {flag: value}
    fields: Object = dict.fromkeys((flag, f"{flag}-data"))
    if flag == "certificate-authority":
        fields["insecure-skip-tls-verify"] = None
    if kube.args.on("embed-certs"):
        return fields | {f"{flag}-data": base64.b64encode(kube.read_file(value)).decode()}
    # Paths in a kubeconfig start at its directory.
    absolute = posixpath.abspath(kube.ctx.path(value))
    relative = posixpath.relpath(absolute, directory)
    return fields | {flag: absolute if relative.startswith("../") else relative}


async def _delete(section: str, kube: Session) -> int:
    (name,), configs = _operands(kube, 1), _Kubeconfigs(kube)
    path, entry = configs.find(section, name)
    if entry is None:
        raise UsageError(f"cannot delete {section} {name}, not in {path}")
    if section == "context" and name == configs.current:
        kube.ctx.err(
            'warning: this removed your active context, use "kubectl config use-context" to '
            "select a different one\n"
        )
    configs.files[path][f"{section}s"].remove(entry)
    configs.save(path)
    kube.ctx.out(f"deleted {section} {name} from {path}\n")
    return 0


VERB: Final = group(
    "config",
    {
        "current-context": Verb(_current_context, {}, "kubectl config current-context"),
        **{
            f"delete-{section}": Verb(
                partial(_delete, section), {}, f"kubectl config delete-{section} NAME"
            )
            for section in _FIELDS
        },
        "get-clusters": Verb(partial(_get_names, "cluster"), {}, "kubectl config get-clusters"),
        "get-contexts": Verb(
            _get_contexts,
            {"output": OUTPUT, "no-headers": SWITCH},
            "kubectl config get-contexts [NAME …] [-o name]",
        ),
        "get-users": Verb(partial(_get_names, "user"), {}, "kubectl config get-users"),
        "set-cluster": Verb(
            partial(_set, "cluster"),
            {
                **dict.fromkeys(_FIELDS["cluster"], Option()),
                **dict.fromkeys(("insecure-skip-tls-verify", "embed-certs"), SWITCH),
            },
            "kubectl config set-cluster NAME [--server=URL] [--certificate-authority=PATH]",
        ),
        "set-context": Verb(
            partial(_set, "context"),
            {"current": SWITCH, "cluster": Option(), "user": Option()},
            "kubectl config set-context (NAME | --current) [--namespace=NAME] [options]",
        ),
        "set-credentials": Verb(
            partial(_set, "user"),
            {**dict.fromkeys(_FIELDS["user"], Option()), "embed-certs": SWITCH},
            "kubectl config set-credentials NAME [--token=TOKEN] [options]",
        ),
        "use-context": Verb(_use_context, {}, "kubectl config use-context NAME"),
        "view": Verb(
            _view,
            {
                **dict.fromkeys(("raw", "minify", "flatten"), SWITCH),
                "output": OUTPUT,
                "template": Option(),
            },
            "kubectl config view [--minify] [--raw] [--flatten] [-o FORMAT]",
        ),
    },
)
