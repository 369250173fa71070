"""Generates the objects of ``create``, ``run`` and ``expose`` from their arguments."""

from __future__ import annotations

import base64
import posixpath
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments

    Read = Callable[[str], bytes]

OPTIONS: Final[Mapping[str, Option]] = {
    "image": Option(),
    "replicas": Option("r"),
    "port": Option(),
    "tcp": Option(),
    "node-port": Option(),
    "clusterip": Option(),
    "external-name": Option(),
    "from-literal": Option(),
    "from-file": Option(),
    "type": Option(),
}


def create(args: Arguments, read: Read, path: Callable[[str], str]) -> Object:
    """The object of ``kubectl create KIND NAME …``; raises UsageError."""
    kind, *names = args.words
    makers: dict[str, Callable[[str], Object]] = {
        "deployment": lambda name: _deployment(name, args),
        "deploy": lambda name: _deployment(name, args),
        "namespace": lambda name: _object("v1", "Namespace", name),
        "ns": lambda name: _object("v1", "Namespace", name),
        "serviceaccount": lambda name: _object("v1", "ServiceAccount", name),
        "sa": lambda name: _object("v1", "ServiceAccount", name),
        "configmap": lambda name: _config_map(name, args, read, path),
        "cm": lambda name: _config_map(name, args, read, path),
        "job": lambda name: _job(name, args),
        "service": lambda name: _service(name, args, names[0]),
        "svc": lambda name: _service(name, args, names[0]),
        "secret": lambda name: _secret(name, args, names[0], read, path),
    }
    if kind not in makers:
        raise UsageError(f'unknown command "{kind}" for "kubectl create"')
    has_type = kind in ("service", "svc", "secret")
    if len(names) != 1 + has_type:
        raise UsageError(f"exactly one NAME is required, got {max(0, len(names) - has_type)}")
    return makers[kind](names[-1])


# What clients print of objects that do not exist yet.
_STATUS: Final[Mapping[str, Object]] = {
    "Deployment": {},
    "Pod": {},
    "Service": {"loadBalancer": {}},
}


def _object(version: str, kind: str, name: str, **fields: Any) -> Object:
    found = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
    if kind in _STATUS:
        found["status"] = _STATUS[kind]
    return found


def container_name(image: str) -> str:
    """``dockercoins-rng`` of ``training/dockercoins-rng:1.0``."""
    return image.rpartition("/")[2].partition("@")[0].partition(":")[0]


def _deployment(name: str, args: Arguments) -> Object:
    images = args.all("image")
    if not images:
        raise UsageError('required flag(s) "image" not set')
    labels = {"app": name}
    containers: list[Object] = [
        {"name": container_name(image), "image": image, "resources": {}} for image in images
    ]
    if port := args.number("port", 0):
        containers[0]["ports"] = [{"containerPort": port}]
    spec = {
        "replicas": args.number("replicas", 1),
        "selector": {"matchLabels": labels},
        "strategy": {},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}},
    }
    made = _object("apps/v1", "Deployment", name, spec=spec)
    made["metadata"]["labels"] = labels
    return made


def _job(name: str, args: Arguments) -> Object:
    image = args.text("image")
    if not image:
        raise UsageError("either --image or --from must be specified")
    container: Object = {"name": name, "image": image}
    if args.rest:
        container["command"] = args.rest
    pod = {"containers": [container], "restartPolicy": "Never"}
    return _object("batch/v1", "Job", name, spec={"template": {"spec": pod}})


def _service(name: str, args: Arguments, type_: str) -> Object:
    types = {
        "clusterip": "ClusterIP",
        "nodeport": "NodePort",
        "loadbalancer": "LoadBalancer",
        "externalname": "ExternalName",
    }
    if type_ not in types:
        raise UsageError(f'unknown command "{type_}" for "kubectl create service"')
    spec: Object = {"type": types[type_], "selector": {"app": name}}
    if type_ == "externalname":
        spec["externalName"] = args.text("external-name")
    elif not args.all("tcp") and args.text("clusterip") != "None":
        raise UsageError("at least one tcp port specifier must be provided")
    ports = []
    for text in args.all("tcp"):
        port, _, target = text.partition(":")
        entry = {
            "name": text.replace(":", "-"),
            "port": _port(port),
            "targetPort": _port(target or port),
            "protocol": "TCP",
        }
        if node_port := args.number("node-port", 0):
            entry["nodePort"] = node_port
        ports.append(entry)
    if ports:
        spec["ports"] = ports
    if address := args.text("clusterip"):
        spec["clusterIP"] = address
    made = _object("v1", "Service", name, spec=spec)
    made["metadata"]["labels"] = {"app": name}
    return made


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 65536:
        raise UsageError(f'invalid port "{text}": must be between 1 and 65535')
    return int(text)


def _data(args: Arguments, read: Read, path: Callable[[str], str]) -> dict[str, bytes]:
    data: dict[str, bytes] = {}
    for text in args.options.get("from-literal", ()):
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise UsageError(f"invalid literal source {text}, expected key=value")
        data[key] = value.encode()
    for text in args.options.get("from-file", ()):
        key, equals, name = text.rpartition("=")
        try:
            data[key or posixpath.basename(name)] = read(path(name))
        except OSError:
            raise UsageError(f"error reading {name}: no such file or directory") from None
    return data


def _config_map(name: str, args: Arguments, read: Read, path: Callable[[str], str]) -> Object:
    texts = {
        key: value.decode("utf-8", "replace") for key, value in _data(args, read, path).items()
    }
    return _object("v1", "ConfigMap", name, data=texts)


def _secret(
    name: str, args: Arguments, type_: str, read: Read, path: Callable[[str], str]
) -> Object:
    if type_ != "generic":
        raise UsageError(f'"kubectl create secret {type_}" is not supported here; use generic')
    data = {key: base64.b64encode(each).decode() for key, each in _data(args, read, path).items()}
    return _object("v1", "Secret", name, data=data, type=args.text("type") or "Opaque")


# What the generators of old releases made, by the beginnings of their names.
_GENERATED: Final = {
    "run-pod/": "Pod",
    "run/": "ReplicationController",
    "deployment/": "Deployment",
    "job/": "Job",
    "cronjob/": "CronJob",
}
# What they made without one, by the pod's policy.
_RESTARTED: Final = {"Always": "Deployment", "OnFailure": "Job", "Never": "Pod"}


def run(args: Arguments, *, makes_workloads: bool) -> Object:
    """What ``kubectl run`` makes: a pod, or with old releases also a workload."""
    if len(args.words) != 1:
        raise UsageError(f"NAME is required for run, got {len(args.words)}")
    (name,), image = args.words, args.text("image")
    if not image:
        raise UsageError('required flag(s) "image" not set')
    labels = parse_labels(args.all("labels")) or {"run": name}
    container: Object = {"name": name, "image": image, "resources": {}}
    if args.rest:
        container["command" if args.on("command") else "args"] = args.rest
    if ports := args.all("port"):
        container["ports"] = [{"containerPort": _port(each)} for each in ports]
    if variables := args.options.get("env"):
        pairs = [each.partition("=") for each in variables]
        container["env"] = [{"name": key, "value": value} for key, _, value in pairs]
    if args.on("stdin"):
        container |= {"stdin": True, "stdinOnce": True}
    if args.on("tty"):
        container["tty"] = True
    spec: Object = {"containers": [container]}
    found = _workload(args, name, labels, spec) if makes_workloads else None
    if found is None:
        restart = args.text("restart") or "Always"
        whole = {**spec, "dnsPolicy": "ClusterFirst", "restartPolicy": restart}
        found = _object("v1", "Pod", name, spec=whole)
    found["metadata"]["labels"] = labels
    return found


def _workload(args: Arguments, name: str, labels: dict[str, str], spec: Object) -> Object | None:
    """What makes the pod; None if it is to be alone.  Raises UsageError."""
    restart, generator = args.text("restart"), args.text("generator")
    schedule = args.text("schedule")
    if generator:
        kind = next((kind for start, kind in _GENERATED.items() if generator.startswith(start)), "")
        if not kind:
            raise UsageError(f'generator "{generator}" not found')
    else:
        kind = "CronJob" if schedule else _RESTARTED.get(restart or "Always", "")
        if not kind:
            raise UsageError(f"invalid restart policy: {restart}")
    template: Object = {"metadata": {"labels": labels}, "spec": spec}
    many = {"replicas": args.number("replicas", 1), "template": template}
    match kind:
        case "Pod":
            return None
        case "ReplicationController":
            return _object("v1", kind, name, spec={**many, "selector": labels})
        case "Deployment":
            selector = {"matchLabels": labels}
            return _object(
                "apps/v1", kind, name, spec={**many, "selector": selector, "strategy": {}}
            )
    spec["restartPolicy"] = restart or "OnFailure"
    job = {"template": template}
    if kind == "Job":
        return _object("batch/v1", kind, name, spec=job)
    return _object(
        "batch/v1", kind, name, spec={"schedule": schedule, "jobTemplate": {"spec": job}}
    )


EXPOSE: Final[Mapping[str, Option]] = {
    "port": Option(),
    "target-port": Option(),
    "protocol": Option(),
    "type": Option(),
    "name": Option(),
    "labels": Option("l"),
    "selector": Option(),
    "cluster-ip": Option(),
    "external-ip": Option(),
    "session-affinity": Option(),
}


def exposed(args: Arguments, obj: Object) -> Object:
    """The Service that exposes a workload, pod or service; raises UsageError."""
    kind, name = obj["kind"], args.text("name") or obj["metadata"]["name"]
    selector = parse_labels(args.all("selector")) or _selector(obj)
    if not selector:
        raise UsageError(
            f"couldn't retrieve selectors via --selector flag or introspection: the {kind.lower()} "
            "has no labels and cannot be exposed"
        )
    ports = [_port(each) for each in args.all("port")] or _ports(obj)
    if not ports:
        raise UsageError(
            "couldn't find port via --port flag or introspection\n"
            "See 'kubectl expose -h' for help and examples"
        )
    target = args.text("target-port")
    protocol = args.text("protocol") or "TCP"
    entries = []
    for number, port in enumerate(ports, 1):
        to: int | str = int(target) if target.isdecimal() else target or port
        entry = {"port": port, "targetPort": to, "protocol": protocol}
        entries.append(entry if len(ports) == 1 else {"name": f"port-{number}", **entry})
    spec: Object = {"selector": selector, "ports": entries}
    for option, field in (
        ("type", "type"),
        ("cluster-ip", "clusterIP"),
        ("session-affinity", "sessionAffinity"),
    ):
        if value := args.text(option):
            spec[field] = value
    if address := args.text("external-ip"):
        spec["externalIPs"] = [address]
    made = _object("v1", "Service", name, spec=spec)
    labels = parse_labels(args.all("labels")) or obj["metadata"].get("labels")
    if labels:
        made["metadata"]["labels"] = labels
    return made


def _selector(obj: Object) -> dict[str, str]:
    if obj["kind"] == "Pod":
        return dict(obj["metadata"].get("labels") or {})
    selector = (obj.get("spec") or {}).get("selector") or {}
    if obj["kind"] in ("Service", "ReplicationController"):
        return dict(selector)
    if selector.get("matchExpressions"):
        raise UsageError(
            "couldn't convert expressions - "
            f'"{selector["matchExpressions"]}" to map-based selector format'
        )
    return dict(selector.get("matchLabels") or {})


def _ports(obj: Object) -> list[int]:
    spec = obj.get("spec") or {}
    if obj["kind"] == "Service":
        return [port["port"] for port in spec.get("ports") or ()]
    pod = spec if obj["kind"] == "Pod" else (spec.get("template") or {}).get("spec") or {}
    return [
        port["containerPort"]
        for container in pod.get("containers") or ()
        for port in container.get("ports") or ()
    ]


def parse_labels(texts: Sequence[str]) -> dict[str, str]:
    """The labels of ``app=web,tier=frontend``; raises UsageError."""
    labels = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals:
            raise UsageError(f"unexpected label spec: {text}")
        labels[key] = value
    return labels
