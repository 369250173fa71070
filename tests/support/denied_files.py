"""A program that tries file operations, and a Job that runs it under a security context.

``run`` starts this file as a script, so it imports only the standard library.
"""

from __future__ import annotations

import errno
import json
import os
from pathlib import Path
from typing import Any

TOKEN = "/run/secrets/kubernetes.io/serviceaccount/token"
OPERATIONS = {
    "read": lambda path: Path(path).read_text(),
    "write": lambda path: Path(path).expanduser().write_text("x"),
    "mkdir": lambda path: os.makedirs(path, exist_ok=True),
    "remove": lambda path: Path(path).unlink(missing_ok=True),
    "give": lambda path: os.chown(path, 4321, 77),
}

# With an emptyDir at /run or at /var/run, and a read-only root.
IN_RUN = {
    "write /run/a.pid": "ok",
    "write /var/run/b.pid": "ok",
    "read /var/run/a.pid": "ok",
    "read /podwire/scratch/b.pid": "ok",
    "writable /var/run": "yes",
    "writable /podwire/public": "no",
    "writable .": "no",
    "writable /dev/null": "yes",
    f"read {TOKEN}": "ok",
    f"writable /var{TOKEN}": "no",
    f"write /var{TOKEN}": "EROFS",
}


def outcome_of(attempt: str) -> str:
    operation, path = attempt.split()
    if operation == "writable":
        return "yes" if os.access(path, os.W_OK) else "no"
    if operation == "id":
        return f"{os.getuid()}:{os.getgid()} {Path(f'~{path}').expanduser() == Path.home()}"
    try:
        OPERATIONS[operation](path)
    except OSError as error:
        return errno.errorcode[error.errno or 0]
    return "ok"


def main() -> None:
    outcomes = {each: outcome_of(each) for each in json.loads(os.environ["ATTEMPTS"])}
    Path(os.environ["RESULTS"]).write_text(json.dumps(outcomes))


def attempting_job(
    name: str,
    attempts: list[str],
    results: Path,
    security: dict[str, Any],
    prepare: str = "",
    *,
    scratch_at: str = "/podwire/again",
    is_read_only: bool = False,
) -> dict[str, Any]:
    """Root runs the script ``prepare`` first; the Secret ``keys`` must have the key ``key``.

    The emptyDir is also mounted at ``scratch_at``, and ``is_read_only`` is about the root.
    """
    volumes = {
        "private": {"secret": {"secretName": "keys", "defaultMode": 0o400}},
        "group": {"secret": {"secretName": "keys", "defaultMode": 0o440}},
        "public": {"secret": {"secretName": "keys"}},
        "scratch": {"emptyDir": {}},
        "node": {"hostPath": {"path": f"/srv/{name}", "type": "DirectoryOrCreate"}},
    }
    mounts = [{"name": each, "mountPath": f"/podwire/{each}"} for each in volumes]
    variables = {"ATTEMPTS": json.dumps(attempts), "RESULTS": str(results)}
    program = {
        "name": "program",
        "image": "denied",
        "workingDir": "/podwire-app",
        "env": [{"name": key, "value": text} for key, text in variables.items()],
        "securityContext": {"readOnlyRootFilesystem": is_read_only},
        "volumeMounts": [
            *mounts,
            {"name": "private", "mountPath": "/podwire/key", "subPath": "key"},
            {"name": "scratch", "mountPath": scratch_at},
        ],
    }
    first = {
        "name": "prepare",
        "image": "busybox",
        "command": ["sh", "-c", prepare],
        "securityContext": {"runAsUser": 0, "runAsNonRoot": False},
        "volumeMounts": mounts,
    }
    pod = {
        "initContainers": [first] if prepare else [],
        "containers": [program],
        "volumes": [{"name": each, **source} for each, source in volumes.items()],
        "securityContext": security,
        "restartPolicy": "Never",
    }
    spec = {"template": {"spec": pod}, "backoffLimit": 0}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec}


def add_root_attempts(job: dict[str, Any], attempts: list[str], results: Path, group: int) -> None:
    """Let the program make these attempts as root, in another init container."""
    pod = job["spec"]["template"]["spec"]
    variables = {"ATTEMPTS": json.dumps(attempts), "RESULTS": str(results)}
    changes = {
        "name": f"root-{group}",
        "env": [{"name": key, "value": text} for key, text in variables.items()],
        "securityContext": {"runAsUser": 0, "runAsGroup": group},
    }
    pod["initContainers"].append(pod["containers"][0] | changes)


if __name__ == "__main__":
    main()
