"""kubectl config: shows the kubeconfig, and changes its context."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig, output
from podwire.emulator.userland.shell.commands.kubectl.core.documents import to_yaml
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import Columns
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import OUTPUT, SWITCH, Verb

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


async def config(kube: Session) -> int:
    """Run the action that the first operand names."""
    action, *words = kube.args.words or [""]
    ctx = kube.ctx
    names, _ = kubeconfig.paths(ctx.env, ctx.cwd, kube.args.text("kubeconfig"))
    texts = {name: ctx.files.read(name).decode() for name in names if ctx.files.exists(name)}
    document = kubeconfig.read(texts, ctx.files.read)
    current = document.get("current-context") or ""
    contexts = {each["name"]: each["context"] for each in document["contexts"]}
    if words and action in ("view", "current-context", "get-contexts"):
        raise UsageError(f"'kubectl config {action} {words[0]}' is not emulated")
    match action:
        case "view":
            if kube.args.on("minify"):
                document = _minified(document, kube.args.text("context") or current)
            shown = document if kube.args.on("raw") else _without_secrets(document)
            whole = {"apiVersion": "v1", "kind": "Config", "preferences": {}, **shown}
            ctx.out(output.render_document(output_format(kube) or "yaml", whole, kube.release))
        case "current-context" if current:
            ctx.out(f"{current}\n")
        case "current-context":
            raise UsageError("current-context is not set")
        case "get-contexts" if kube.args.text("output") == "name":
            ctx.out("".join(f"{name}\n" for name in sorted(contexts)))
        case "get-contexts":
            rows = [["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]]
            rows += [
                ["*" if name == current else "", name, str(each.get("cluster", "")),
                 str(each.get("user", "")), str(each.get("namespace", ""))]
                for name, each in sorted(contexts.items())
            ]  # fmt: skip
            ctx.out(Columns(kube.release.min_width).align(rows))
        case "use-context" | "set-context":
            _change(kube, action, words, current, contexts, names, texts)
        case _:
            raise UsageError(f'unknown command "{action}" for "kubectl config"')
    return 0


def _change(
    kube: Session,
    action: str,
    words: list[str],
    current: str,
    contexts: dict[str, Object],
    names: list[str],
    texts: dict[str, str],
) -> None:
    """Choose another context, or change one; the file that has it is written."""
    name = current if kube.args.on("current") else next(iter(words), "")
    if not name:
        raise UsageError(f"a context name is required: kubectl config {action} NAME")
    if action == "use-context" and name not in contexts:
        raise UsageError(f'no context exists with the name: "{name}"')
    files = {path: (load_yaml(text) or [{}])[0] or {} for path, text in texts.items()}

    def has(document: Object) -> bool:
        return any(each["name"] == name for each in document.get("contexts") or ())

    path = next((path for path, each in files.items() if has(each)), next(iter(files), names[0]))
    document = files.get(path, {"apiVersion": "v1", "kind": "Config"})
    if action == "use-context":
        path = next(iter(files), path)
        document = files.get(path, document)
        document["current-context"] = name
        message = f'Switched to context "{name}".'
    else:
        fields = {field: kube.args.text(field) for field in ("namespace", "cluster", "user")
                  if field in kube.args.options}  # fmt: skip
        listed = document.setdefault("contexts", [])
        for each in listed:
            if each["name"] == name:
                each["context"] = {**(each.get("context") or {}), **fields}
                break
        else:
            listed.append({"name": name, "context": fields})
        message = f'Context "{name}" {"modified" if name in contexts else "created"}.'
    kube.ctx.files.write(path, to_yaml(document, kube.release).encode())
    kube.ctx.out(f"{message}\n")


def _minified(document: Object, name: str) -> Object:
    """Return only one context, with its cluster and its user."""
    contexts = [each for each in document["contexts"] if each["name"] == name][:1]
    if not contexts:
        raise UsageError(
            f"cannot locate context {name}"
            if name
            else "current-context must exist in order to minify"
        )
    minified = {**document, "current-context": name, "contexts": contexts}
    for field, section in (("cluster", "clusters"), ("user", "users")):
        used = contexts[0]["context"].get(field)
        minified[section] = [each for each in document[section] if each["name"] == used][:1]
    return minified


def _without_secrets(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: SECRETS.get(key) or _without_secrets(each) for key, each in value.items()}
    return [_without_secrets(each) for each in value] if isinstance(value, list) else value


VERB: Final = Verb(
    config,
    {
        "raw": SWITCH,
        "minify": SWITCH,
        "current": SWITCH,
        "cluster": Option(),
        "user": Option(),
        "output": OUTPUT,
        "template": Option(),
    },
    "kubectl config (view | current-context | get-contexts | use-context NAME | "
    "set-context (NAME | --current) --namespace=NAME)",
)
