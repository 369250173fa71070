"""Pods of real images in a cluster of an ordinary user: what Kubernetes promises a container."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import pty
import shutil
import signal
import struct
import subprocess
import sys
import tarfile
import termios
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.host.linux import freezer
from podwire.emulator.host.linux.runner import MAX_PROCESSES
from tests.support import builders
from tests.support.cluster.joined_programs import UserPodwire, skip_without_namespaces, users
from tests.support.guide_sections import listing
from tests.support.harness import RESPONSE_TIMEOUT_S, wait_for
from tests.support.programs.docker_registry import serve_any_registry
from tests.support.programs.image_archives import (
    BUSYBOX,
    busybox_layer,
    entry,
    image,
    pack,
    save_docker,
    save_layout,
)
from tests.support.programs.image_registry import SLOW, serve_images

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.programs.docker_registry import AnyRegistry
    from tests.support.programs.image_archives import Made

pytestmark = pytest.mark.e2e

SERVER = {"Entrypoint": ["httpd", "-f", "-p", "80", "-h", "/srv"], "User": "web"}
CLUSTER = "nodes: 2\nimages: {source: registry, hostPaths: [FOLDER]}\n"
# A fake container engine.  Podwire can import built:1 from it, but myapp:dev must be loaded.
DOCKER = """#!/bin/sh
[ "$*" = "image inspect --format {{.Id}} built:1" ] && echo sha256:0 && exit
[ "$*" = "save built:1" ] && exec cat FOLDER/built.tar
[ "$*" = "save myapp:dev" ] && exec cat FOLDER/myapp.tar
echo "Error: No such image" >&2; exit 1
"""
# Prints a line on SIGTERM, and exits with a distinctive code.
POLITE = "trap 'echo bye; exit 7' TERM; echo ready; while :; do sleep 0.1; done"


def fish() -> Made:
    return image((busybox_layer(),), {"Cmd": ["echo", "trout"]})


def pod(name: str, image_name: str, *command: str, **more: Any) -> dict[str, Any]:
    """A pod with one container; ``more`` goes to the pod's spec or, if known there, to it."""
    fields = ("env", "volumeMounts", "readinessProbe", "livenessProbe", "stdin", "securityContext",
              "resources", "workingDir")  # fmt: skip
    container = {key: more.pop(key) for key in fields if key in more}
    more.setdefault("terminationGracePeriodSeconds", 5)
    return builders.pod(
        name, image=image_name, command=command, container=container, labels={"run": name}, **more
    )


def objects(cluster: str) -> list[dict[str, Any]]:
    """A server with everything that a pod can give it, its Service, and a built-in client."""
    mounts = [
        {"name": "page", "mountPath": "/srv"},
        {"name": "scripts", "mountPath": "/scripts"},
        {"name": "scratch", "mountPath": "/scratch"},
    ]
    volumes = [
        {"name": "page", "configMap": {"name": "page"}},
        {"name": "scripts", "secret": {"secretName": "scripts", "defaultMode": 0o755}},
        {"name": "scratch", "emptyDir": {}},
    ]
    probe = {"httpGet": {"path": "/", "port": 80}, "periodSeconds": 1}
    alive = {"exec": {"command": ["grep", "web", "/etc/passwd"]}, "periodSeconds": 1}
    env = [
        {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
        {"name": "CLUSTER", "value": cluster},
    ]
    first = {"name": "first", "image": "shop:dev", "command": ["sh", "-c", "echo 1 > /scratch/a"]}
    first["volumeMounts"] = mounts[2:]  # type: ignore[assignment]
    server = pod(
        "shop",
        "shop:dev",
        env=env,
        volumes=volumes,
        volumeMounts=mounts,
        readinessProbe=probe,
        livenessProbe=alive,
        initContainers=[first],
    )
    head = {"apiVersion": "v1", "metadata": {"name": "page"}, "kind": "ConfigMap"}
    service = {"selector": {"run": "shop"}, "ports": [{"port": 80}]}
    return [
        {**head, "data": {"index.html": "fresh fish\n"}},
        {**head, "kind": "Secret", "metadata": {"name": "scripts"},
         "stringData": {"greet": "#!/bin/sh\necho hello $1\n"}},
        {**head, "kind": "Service", "metadata": {"name": "shop"}, "spec": service},
        server,
        pod("client", "busybox", "sleep", "100000"),
        pod("polite", "tools:1", "sh", "-c", POLITE),
    ]  # fmt: skip


@pytest.fixture(scope="module")
def registry() -> Iterator[AnyRegistry]:
    with serve_any_registry() as found:
        yield found


@pytest.fixture(scope="module")
def cluster(home: Path, registry: AnyRegistry) -> Iterator[UserPodwire]:
    """A cluster with these pods; its user has loaded three images."""
    skip_without_namespaces()
    for program in (BUSYBOX, "kubectl"):
        search = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        if shutil.which(program, path=search) is None:
            pytest.skip(f"{program} is not installed")
    user = users()[-1]
    folder = home / "real"
    folder.mkdir()
    layers = (busybox_layer(), pack((entry("etc/.wh.passwd"),)))
    owned = entry("home/web", kind=tarfile.DIRTYPE, mode=0o700, owner=999)
    save_docker(folder / "shop.tar", "shop:dev", image((layers[0], pack((owned,))), SERVER))
    save_layout(folder / "tools.tar", "tools:1", image(layers, {"Cmd": ["sh"]}))
    (folder / "cluster.yaml").write_text(CLUSTER.replace("FOLDER", str(folder / "data")))
    (folder / "data").mkdir(mode=0o777)
    (folder / "data" / "out").symlink_to(folder)
    if user is not None:
        os.chown(folder / "data", user, user)
        home.chmod(0o755)
        os.chown(folder, user, user)
    # All Docker Hub names lead to this registry: nothing external is contacted.
    hosts = folder / "certs.d" / "docker.io" / "hosts.toml"
    hosts.parent.mkdir(parents=True)
    hosts.write_text(f'server = "http://{registry.host}"\n')
    registry.push("library/fish:1", fish())
    strict = {"Cmd": ["sh"], "StopSignal": "SIGUSR1"}
    registry.push("library/strict:1", image(layers[:1], strict))
    podwire = UserPodwire(folder, f"i{os.getpid()}", user)
    engine = folder / "bin" / "docker"
    engine.parent.mkdir()
    engine.write_text(DOCKER.replace("FOLDER", str(folder)))
    engine.chmod(0o755)
    podwire.env["PATH"] = f"{engine.parent}:{podwire.env['PATH']}"
    save_docker(folder / "built.tar", "built:1", image(layers[:1], {"Cmd": ["echo", "built here"]}))
    load = [podwire.python, "-m", "podwire", "images", "load"]
    for name in ("shop.tar", "tools.tar"):
        podwire.run([*load, str(folder / name)])
    # As on a machine that grants no other users.
    podwire.run(["env", "PATH=/nowhere", *load, str(folder / "tools.tar"), "alone:1"])
    without = () if podwire.dns else ("--no-dns",)
    podwire.podwire("up", str(folder / "cluster.yaml"), "--detach", "--with-parent", *without)
    try:
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        apply(podwire, *objects(podwire.name))
        podwire.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=60s")
        yield podwire
    finally:
        podwire.podwire("down")
    wait_for("the end of all processes", lambda: not processes_of(podwire))
    assert not (folder / podwire.name).exists()


def apply(cluster: UserPodwire, *items: dict[str, Any]) -> None:
    manifest = {"apiVersion": "v1", "kind": "List", "items": [*items]}
    cluster.kubectl("apply", "-f", "-", stdin=json.dumps(manifest))


def output(cluster: UserPodwire, name: str) -> str:
    """Wait for a pod to terminate, and return its output."""
    wait_for(
        f"the end of {name}",
        lambda: cluster.get("pod", name)["status"]["phase"] in ("Succeeded", "Failed"),
    )
    return cluster.kubectl("logs", name).out


def events(cluster: UserPodwire, name: str) -> str:
    """The messages of the events of a pod."""
    found = cluster.get("events", "--field-selector", f"involvedObject.name={name}")
    return "\n".join(each["message"] for each in found["items"])


def test_a_loaded_image_replaces_a_built_in_one_with_its_layers_merged(
    cluster: UserPodwire,
) -> None:
    lower = busybox_layer(
        entry("tmp", kind=tarfile.DIRTYPE, mode=0o1777),
        *(entry(name, b"old\n") for name in ("srv/kept", "srv/gone", "srv/dir/old")),
    )
    names = ("srv/kept", "srv/.wh.kept", "srv/.wh.gone", "srv/.wh.dir", "srv/dir/new", "tmp/a")
    upper = pack(entry(name, b"new\n") for name in names)
    made = image((lower, pack(()), upper, pack(())), {})
    archive = save_docker(cluster.home / "alpine.tar", "alpine:3.19", made)
    cluster.run([cluster.python, "-m", "podwire", "images", "load", str(archive)])
    script = "echo /srv/* /srv/dir/*; cat /srv/kept; stat -c %a /tmp"
    apply(cluster, pod("mine", "docker.io/alpine:3.19", "sh", "-c", script, restartPolicy="Never"))
    assert output(cluster, "mine") == "/srv/dir /srv/kept /srv/dir/new\nnew\n1777\n"


def test_a_pod_is_configured_according_to_its_manifest(cluster: UserPodwire) -> None:
    script = "id -u; hostname; pwd; echo $NODE; /scripts/greet you; cat /scratch/a; touch /srv/x"
    said = cluster.kubectl("exec", "shop", "--", "sh", "-c", script, check=False)
    node = cluster.kubectl("get", "pod", "shop", "-o", "jsonpath={.spec.nodeName}").out
    assert said.out.splitlines() == ["999", "shop", "/", node, "hello you", "1"]
    assert "Read-only file system" in said.err


def test_it_is_reached_through_its_service(cluster: UserPodwire) -> None:
    found = json.loads(cluster.kubectl("get", "service", "shop", "-o", "json").out)
    url = f"http://{found['spec']['clusterIP']}/"
    assert cluster.kubectl("exec", "client", "--", "wget", "-qO-", url).out == "fresh fish\n"
    assert cluster.kubectl("exec", "polite", "--", "wget", "-qO-", url).out == "fresh fish\n"


def test_the_command_line_resets_a_connection_silently(cluster: UserPodwire) -> None:
    def reset(*options: str) -> str:
        return cluster.podwire("reset", "polite", "shop", *options).out

    address = cluster.get("pod", "shop")["status"]["podIP"]
    words = ["kubectl", "exec", "-i", "polite", "--", "busybox", "nc", address, "80"]
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(words, env=cluster.env, **pipes) as client:
        assert client.stdin is not None
        try:
            wait_for("a connection", lambda: reset("--silent") == "reset 1 connection silently\n")
            client.stdin.write(b"GET / HTTP/1.0\r\n\r\n")
            client.stdin.flush()
            # The server would have responded, and closed its socket.
            assert reset() == "reset 1 connection\n"
            assert client.communicate(timeout=RESPONSE_TIMEOUT_S)[0] == b""
        finally:
            client.kill()


def test_a_host_program_joins_a_pod(cluster: UserPodwire) -> None:
    service = cluster.get("service", "shop")["spec"]["clusterIP"]
    script = f"hostname; id -u; curl -s -m{RESPONSE_TIMEOUT_S} http://{service}/; exit 7"
    done = cluster.join("client", "sh", "-c", script, check=False)
    assert (done.out, done.code) == (f"client\n{cluster.user or os.getuid()}\nfresh fish\n", 7)


def test_exec_has_streams_codes_and_errors(cluster: UserPodwire) -> None:
    done = cluster.kubectl("exec", "-i", "polite", "--", "sh", "-c", "cat; exit 3",
                           stdin="in\n", check=False)  # fmt: skip
    assert (done.out, done.code) == ("in\n", 3)
    done = cluster.kubectl("exec", "polite", "--", "nothing", check=False)
    assert done.code == 127
    assert "nothing: No such file or directory" in done.err


def test_a_hung_container_stays_frozen_until_its_own_fault_is_healed(cluster: UserPodwire) -> None:
    mark = f"frozen-{cluster.name}"
    apply(cluster, pod("icy", "shop:dev", "sh", "-c", "sleep 999; true", mark, nodeName="node-1"))
    cluster.kubectl("wait", "--for=condition=Ready", "pod/icy", "--timeout=60s")

    def stopped() -> set[bool]:
        found = set()
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if mark.encode() in (process / "cmdline").read_bytes():
                    found.add(freezer.is_stopped(int(process.name)))
        return found

    cluster.podwire("hang", "icy")
    assert stopped() == {True}
    cluster.podwire("hang", "node-1")
    cluster.podwire("heal", "node-1")
    assert stopped() == {True}
    cluster.podwire("heal", "icy")
    assert stopped() == {False}
    cluster.kubectl("delete", "pod", "icy", "--grace-period=1")


def test_exec_has_a_real_terminal(cluster: UserPodwire) -> None:
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 31, 97, 0, 0))
    # The size arrives when the program runs already.
    script = "tty; while [ \"$(stty size 2>&-)\" != '31 97' ]; do sleep 0.1; done; echo resized"
    words = ["kubectl", "exec", "-it", "polite", "--", "sh", "-c", script]
    process = subprocess.Popen(words, env=cluster.env, stdin=slave, stdout=slave, stderr=slave)
    os.close(slave)
    try:
        process.wait(timeout=60)
        said = os.read(master, 4096).decode()
    finally:
        process.kill()
        process.wait()
        os.close(master)
    assert said.splitlines()[-2:] == ["/dev/pts/0", "resized"]


def test_a_program_is_confined(cluster: UserPodwire) -> None:
    script = (
        "cat /proc/self/status /proc/self/limits; "
        "touch /etc/mine && chown 5:5 /etc/mine && echo changed; "
        "mount -t tmpfs none /srv || unshare -n true || echo refused; ls /; ps"
    )
    said = cluster.kubectl("exec", "polite", "--", "sh", "-c", script).out
    status = dict(line.split(":\t", 1) for line in said.splitlines() if ":\t" in line)
    assert (status["CapBnd"], status["NoNewPrivs"], status["Seccomp"]) == (
        *("00000000a80425fb", "1", "2"),
    )
    (limit,) = (line.split()[2] for line in said.splitlines() if line.startswith("Max processes"))
    assert MAX_PROCESSES < int(limit) < 2 * MAX_PROCESSES
    assert "\nchanged\nrefused\nbin\ndev\netc\n" in said
    assert "kubectl" not in said
    assert str(cluster.home) not in said


def test_an_image_has_the_users_that_the_host_grants(cluster: UserPodwire) -> None:
    """So entry points that give files away and then change their user run as published."""
    if not any((cluster.home / ".images").glob("layers-*")):
        pytest.skip("no subordinate users: see 'podwire doctor'")
    script = (
        "stat -c %u:%g /home/web; touch /run/mine; chown web:7 /run/mine; stat -c %u:%g /run/mine; "
        "start-stop-daemon -S -p /none -c web -x /bin/sh -- "
        "-c 'id -u; touch /run/no 2>&1; cd /home/web && pwd'"
    )
    made = pod("users", "shop:dev", "sh", "-c", script, restartPolicy="Never",
               securityContext={"runAsUser": 0})  # fmt: skip
    alone = pod("alone", "alone:1", "sh", "-c", "touch /a; chown 7 /a && stat -c %u /a",
                restartPolicy="Never")  # fmt: skip
    apply(cluster, made, alone)
    assert output(cluster, "users").splitlines() == [
        *("999:999", "999:7", "999", "touch: /run/no: Permission denied", "/home/web"),
    ]
    # With one user the change succeeds, and does nothing.
    assert output(cluster, "alone") == "0\n"
    wait_for("a warning", lambda: "cannot switch users" in events(cluster, "alone"))
    cluster.kubectl("delete", "pod", "users", "alone")


def test_files_are_copied(cluster: UserPodwire) -> None:
    source = cluster.home / "in"
    source.write_text("some text")
    cluster.kubectl("cp", str(source), "polite:/srv/there")
    cluster.kubectl("cp", "polite:/srv/there", str(cluster.home / "out"))
    assert (cluster.home / "out").read_text() == "some text"


def test_a_program_exits_with_its_status_and_message_and_is_restarted(cluster: UserPodwire) -> None:
    def state() -> dict[str, Any]:
        found: dict[str, Any] = cluster.get("pod", "polite")["status"]["containerStatuses"][0]
        return found

    end = "echo farewell > /dev/termination-log; kill 1"
    # The container's exit can kill this shell before it exits by itself.
    assert cluster.kubectl("exec", "polite", "--", "sh", "-c", end, check=False).code in (0, 137)
    wait_for("a restart", lambda: state()["restartCount"] == 1 and "running" in state()["state"])
    ended = state()["lastState"]["terminated"]
    assert (ended["exitCode"], ended["message"]) == (7, "farewell\n")
    assert cluster.kubectl("logs", "polite", "--previous").out == "ready\nbye\n"


def test_an_image_is_pulled_from_its_registry(cluster: UserPodwire) -> None:
    with serve_images() as silent:
        pods = [pod("fish", "fish:1", restartPolicy="Never"), pod("late", f"{silent.host}/{SLOW}")]
        apply(cluster, *pods)
        assert output(cluster, "fish") == "trout\n"
        pulled = 'Successfully pulled image "fish:1"'
        wait_for("its event", lambda: pulled in events(cluster, "fish"))
        # A pull that hangs does not keep its pod.
        wait_for("the pull", lambda: silent.asked)
        cluster.kubectl("delete", "pod", "late", "fish", "--timeout=10s")


def test_an_image_comes_from_the_local_docker(cluster: UserPodwire) -> None:
    made = pod("built", "built:1", restartPolicy="Never")
    apply(cluster, made)
    assert output(cluster, "built") == "built here\n"
    cluster.kubectl("delete", "pod", "built")


def test_the_guide_loads_and_deploys_an_image(cluster: UserPodwire) -> None:
    made = image((busybox_layer(),), {"Cmd": ["sh", "-c", POLITE]})
    save_docker(cluster.home / "myapp.tar", "myapp:dev", made)
    load, _up, create = listing("sh", "real-programs", "Real images").splitlines()
    # The ordinary user has a copy of the package, but not its script.
    script = f"{load}\n{create}".replace("podwire ", f"{cluster.python} -m podwire ")
    cluster.run(["env", f"PODWIRE_CLUSTER={cluster.name}", "sh", "-ec", script])
    logs = ("logs", "deployment/myapp")
    wait_for("its output", lambda: cluster.kubectl(*logs, check=False).out == "ready\n")
    cluster.kubectl("delete", "deployment", "myapp", "--cascade=foreground")


def test_security_settings_stop_signal_and_sidecar_apply(cluster: UserPodwire) -> None:
    """The image's SIGUSR1 stops it quickly; a sidecar and attach see the same pod."""
    script = "trap 'echo usr; exit 0' USR1; id; touch /x; touch /scratch/sub/y && echo wrote; "
    script += "while :; do sleep 0.1; echo tick; done"
    mounts = [{"name": "scratch", "mountPath": "/scratch/sub", "subPath": "a/b"}]
    security = {"runAsUser": 1234, "runAsGroup": 5, "readOnlyRootFilesystem": True}
    made = pod("strict", "strict:1", "sh", "-c", script, securityContext=security,
               volumeMounts=mounts, volumes=[{"name": "scratch", "emptyDir": {}}],
               shareProcessNamespace=True)  # fmt: skip
    # As OpenShift numbers users, which are more than a machine grants.
    other = {"securityContext": {"runAsUser": 1_000_650_000}}
    side = {"name": "side", "image": "tools:1", "command": ["sh", "-c", "sleep 1000"], **other}
    made["spec"]["initContainers"] = [{**side, "restartPolicy": "Always"}]
    apply(cluster, made)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/strict", "--timeout=60s")
    wait_for("a tick", lambda: "tick" in cluster.kubectl("logs", "strict", "-c", "main").out)
    said = cluster.kubectl("logs", "strict", "-c", "main").out
    assert "uid=1234 gid=5" in said
    assert "Read-only file system" in said
    assert "\nwrote\n" in said
    listed = cluster.kubectl("exec", "strict", "-c", "side", "--", "sh", "-c", "id -u; ps").out
    assert listed.startswith("1000650000\n")
    assert "/pause" in listed
    assert "echo tick" in listed
    words = ["kubectl", "attach", "strict", "-c", "main"]
    with subprocess.Popen(words, env=cluster.env, stdout=subprocess.PIPE, text=True) as attached:
        assert attached.stdout is not None
        assert attached.stdout.readline() == "tick\n"
        cluster.kubectl("delete", "pod", "strict", "--wait=false")
        assert attached.stdout.read().endswith("usr\n")


def push_configured(registry: AnyRegistry, name: str, **config: Any) -> None:
    """Publish an image with files below /data, and the link /linked to one of its directories."""
    files = (
        entry("data", kind=tarfile.DIRTYPE),
        entry("data/own", kind=tarfile.DIRTYPE, mode=0o750, owner=999),
        entry("data/own/seed", b"own\n", owner=999),
        entry("data/far/seed", b"far\n"),
        entry("linked", kind=tarfile.SYMTYPE, link="/data/far"),
        entry("private", kind=tarfile.DIRTYPE, mode=0o700),
    )
    registry.push(f"library/{name}", image((busybox_layer(), pack(files)), config))


def test_an_images_volumes_combine_with_the_pods_mounts(
    cluster: UserPodwire, registry: AnyRegistry
) -> None:
    volumes: dict[str, Any] = {"data/own/": {}, "/linked": {}, "/new": {}}
    push_configured(registry, "volumes:1", Volumes=volumes, WorkingDir="/missing")

    def made(name: str, script: str, *paths: str, is_read_only: bool = True) -> dict[str, Any]:
        return pod(
            name, "volumes:1", "sh", "-c", script, restartPolicy="Never", nodeName="node-0",
            securityContext={"readOnlyRootFilesystem": is_read_only},
            volumes=[{"name": "v", "emptyDir": {}}, {"name": "c", "configMap": {"name": "page"}}],
            volumeMounts=[
                {"name": "c" if path == "/srv" else "v", "mountPath": path} for path in paths
            ],
        )  # fmt: skip

    plain = "pwd; stat -c %a /data/own; cat /data/*/seed; touch /data/own/a /linked/a /new/a /a"
    parent = "touch /data/own/a; ls /data/own /srv/in/own"
    below = "touch /data/own/in/a; ls /data/own /srv/in"
    apply(
        cluster,
        made("plain", plain),
        made("at", "ls /data/own; echo end", "/data/own"),
        made("parent", parent, "/data", "/srv/in", is_read_only=False),
        made("below", below, "/data/own/in", "/srv/in", "/srv"),
    )
    assert sorted(output(cluster, "plain").splitlines()) == [
        *("/missing", "750", "far", "own", "touch: /a: Read-only file system"),
    ]
    assert output(cluster, "at") == "end\n"
    assert output(cluster, "parent").split() == ["/data/own:", "a", "seed", "/srv/in/own:"]
    assert output(cluster, "below").split() == ["/data/own:", "in", "seed", "/srv/in:", "a"]
    cluster.kubectl("delete", "pod", "plain", "at", "parent", "below")


def test_an_images_user_command_and_stop_signal_apply(
    cluster: UserPodwire, registry: AnyRegistry
) -> None:
    script = "trap 'exit 0' 37; echo $(id -u):$(id -g) $HOME $PWD ${GONE-unset}; "
    script += "while :; do sleep 0.1; done"
    push_configured(
        registry, "fields:1", User="web:7", Env=["GONE=1", "GONE"], WorkingDir="/private",
        Entrypoint=[""], Cmd=["sh", "-c", script], StopSignal="sigrtmin+3",
    )  # fmt: skip
    push_configured(registry, "invalid:1", StopSignal="SIGNONE")
    apply(
        cluster,
        # Only its stop signal ends it before the deadline of the test.
        pod("fields", "fields:1", terminationGracePeriodSeconds=3600),
        pod("invalid", "invalid:1", "pwd", workingDir="data", restartPolicy="Never"),
    )
    wait_for("its output", lambda: cluster.kubectl("logs", "fields", check=False).out)
    assert cluster.kubectl("logs", "fields").out == "999:999 /srv /private unset\n"
    for text in ("STOPSIGNAL 'SIGNONE' is invalid", "Cwd must be an absolute path"):
        wait_for(text, lambda text=text: text in events(cluster, "invalid"))
    cluster.kubectl("delete", "pod", "fields", "invalid", "--timeout=60s")


def test_a_container_without_a_command_or_its_user_is_not_created(
    cluster: UserPodwire, registry: AnyRegistry
) -> None:
    without_passwd = (busybox_layer(), pack([entry("etc/.wh.passwd")]))
    registry.push("library/ghost:1", image((busybox_layer(),), {"User": "ghost", "Cmd": []}))
    registry.push("library/ghost:2", image(without_passwd, {"User": "web"}))
    made = pod("ghost", "ghost:1", "id", securityContext={"runAsUser": 7}, restartPolicy="Never")
    made["spec"]["containers"] += [
        {"name": "no-command", "image": "ghost:1"},
        {"name": "no-user", "image": "ghost:1", "command": ["id"]},
        {"name": "no-passwd", "image": "ghost:2", "command": ["id"]},
    ]
    endings = {
        "no-command": '" spec: failed to generate spec: no command specified',
        "no-user": ": no users found",
        "no-passwd": "/etc/passwd: no such file or directory",
    }

    def statuses() -> dict[str, Any]:
        listed = cluster.get("pod", "ghost")["status"].get("containerStatuses", ())
        return {each["name"]: each for each in listed}

    apply(cluster, made)
    wait_for("three failures", lambda: str(statuses()).count("CreateContainerError") == 3)
    wait_for("their events", lambda: events(cluster, "ghost").count("Error: failed to") >= 3)
    found = statuses()
    for name, ending in endings.items():
        assert found[name]["state"]["waiting"]["message"].endswith(ending)
        assert (found[name]["restartCount"], found[name]["lastState"]) == (0, {})
    assert "Created container: no-" not in events(cluster, "ghost")
    assert cluster.kubectl("logs", "ghost", "-c", "main").out.startswith("uid=7 ")

    # The kubelet tries again, even under restartPolicy Never.
    cluster.kubectl("set", "image", "pod/ghost", "no-user=tools:1")
    wait_for("its run", lambda: "terminated" in statuses()["no-user"]["state"])
    cluster.kubectl("delete", "pod", "ghost", "--wait=false")


def test_a_key_is_mounted_and_a_missing_probe_command_is_an_error(cluster: UserPodwire) -> None:
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one-key"}}
    fields = {
        "volumes": [{"name": "v", "configMap": {"name": "one-key"}}],
        "volumeMounts": [{"name": "v", "mountPath": "/key", "subPath": "key"}],
        "livenessProbe": {"exec": {"command": ["missing"]}, "failureThreshold": 1},
    }
    apply(cluster, settings | {"data": {"key": "value"}})
    apply(cluster, pod("unprobed", "tools:1", "sleep", "1000", **fields))
    wait_for("the event", lambda: "Liveness probe errored" in events(cluster, "unprobed"))
    assert cluster.kubectl("exec", "unprobed", "--", "cat", "/key").out == "value"
    cluster.kubectl("delete", "pod", "unprobed", "--now")


def test_a_persistent_volume_outlives_its_pods(cluster: UserPodwire) -> None:
    size = {"requests": {"storage": "1Mi"}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "kept"},
             "spec": {"accessModes": ["ReadWriteOnce"], "resources": size}}  # fmt: skip
    fields = {
        "volumes": [{"name": "kept", "persistentVolumeClaim": {"claimName": "kept"}}],
        "volumeMounts": [{"name": "kept", "mountPath": "/data", "subPath": "inner"}],
        "restartPolicy": "Never",
    }
    # Real and built-in programs see the same files, one after the other.
    for number, name in enumerate(("tools:1", "busybox", "tools:1")):
        script = f"echo {number} >> /data/said; cat /data/said"
        made = pod("writer", name, "sh", "-c", script, **fields)
        apply(cluster, claim, made)
        assert output(cluster, "writer") == "".join(f"{each}\n" for each in range(number + 1))
        cluster.kubectl("delete", "pod", "writer")


def test_a_program_that_exceeds_its_memory_limit_is_oom_killed(cluster: UserPodwire) -> None:
    limit = {"limits": {"memory": "20Mi"}}
    small = pod("small", "tools:1", "sleep", "1000", resources=limit)
    # It keeps what it has read last.
    words = ("busybox", "tail", "-c", "40000000", "/dev/zero")
    large = pod("large", "tools:1", *words, resources=limit, restartPolicy="Never")
    apply(cluster, small, large)
    output(cluster, "large")
    ended = cluster.get("pod", "large")["status"]["containerStatuses"][0]["state"]["terminated"]
    assert (ended["reason"], ended["exitCode"]) == ("OOMKilled", 137)
    wait_for("the other pod", lambda: cluster.get("pod", "small")["status"]["phase"] == "Running")
    cluster.kubectl("delete", "pod", "small", "large")


def test_pull_secrets_authenticate_to_a_registry(cluster: UserPodwire) -> None:
    with serve_any_registry("me:secret") as registry:
        registry.push("closed:1", fish())
        login = ("--docker-username=me", "--docker-password=secret")
        server = f"--docker-server={registry.host}"
        cluster.kubectl("create", "secret", "docker-registry", "hub", server, *login)
        secrets = [{"name": "hub"}, {"name": "lost"}]
        made = pod("closed", f"{registry.host}/closed:1", restartPolicy="Never",
                   imagePullSecrets=secrets)  # fmt: skip
        apply(cluster, made)
        assert output(cluster, "closed") == "trout\n"
        text = "Unable to retrieve some image pull secrets (lost)"
        wait_for("a warning", lambda: text in events(cluster, "closed"))
        cluster.kubectl("delete", "pod", "closed")


def test_a_port_is_forwarded(cluster: UserPodwire) -> None:
    words = ["kubectl", "port-forward", "pod/shop", ":80"]
    with subprocess.Popen(words, env=cluster.env, stdout=subprocess.PIPE, text=True) as forwarding:
        assert forwarding.stdout is not None
        place = forwarding.stdout.readline().split()[2]
        try:
            assert cluster.run(["curl", "-s", f"http://{place}/"]).out == "fresh fish\n"
        finally:
            forwarding.terminate()


def test_only_allowed_host_directories_are_mounted(cluster: UserPodwire) -> None:
    data = cluster.home / "data"
    mounts = [{"name": "data", "mountPath": "/data"}]
    paths = {"inside": data / "new", "link": data / "out", "above": cluster.home}
    pods = [
        pod(name, "tools:1", "sh", "-c", "echo hi > /data/said", restartPolicy="Never",
            volumeMounts=mounts, volumes=[{"name": "data", "hostPath": {"path": str(path)}}])
        for name, path in paths.items()
    ]  # fmt: skip
    apply(cluster, *pods)
    wait_for("the file", (data / "new" / "said").exists)
    wait_for("the refusal of a link", lambda: "must not point outside" in events(cluster, "link"))
    wait_for("the refusal of a folder", lambda: "is not allowed" in events(cluster, "above"))
    assert "Created" not in events(cluster, "above")
    assert not (cluster.home / "said").exists()
    cluster.kubectl("delete", "pod", *paths)


def test_a_container_that_cannot_run_reports_why_and_leaves_no_files(cluster: UserPodwire) -> None:
    wrong = pod("wrong", "tools:1", "no-such-program", restartPolicy="Never")
    never = pod("never", "unknown:1")
    apply(cluster, wrong, never)
    text = 'exec: "no-such-program": executable file not found in $PATH'
    wait_for("the error", lambda: text in events(cluster, "wrong"))
    wait_for("the other", lambda: "ErrImagePull" in events(cluster, "never"))
    cluster.kubectl("delete", "pod", "wrong", "never", "polite")
    # Of shop there are the container and its three volumes from the API, one with the token.
    found = [*cluster.home.glob(f"{cluster.name}/nodes/*/var/lib/containers/*")]
    assert len(found) == 4
    assert len([each for each in found if (each / "upper").is_dir()]) == 1


def processes_of(cluster: UserPodwire) -> list[str]:
    """The real processes of the server's pod."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"CLUSTER={cluster.name}".encode() in (process / "environ").read_bytes():
                found.append(process.name)
    return found


def test_faults_freeze_and_kill_containers(cluster: UserPodwire) -> None:
    def states() -> set[str]:
        found = set()
        for pid in processes_of(cluster):
            with contextlib.suppress(OSError):
                found.add(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0])
        return found

    node = cluster.get("pod", "shop")["spec"]["nodeName"]
    for fault, left in (("hang", {"T"}), ("poweroff", set())):
        cluster.podwire(fault, node)
        assert states() == left
        cluster.podwire("heal")
        wait_for("running processes", lambda: states() and "T" not in states())


def test_a_host_program_has_the_service_account_and_returns(cluster: UserPodwire) -> None:
    script = "cat /var/run/secrets/kubernetes.io/serviceaccount/namespace; echo; exec sleep 600"
    words = [cluster.python, "-m", "podwire", "run", "--cluster", cluster.name, "--name", "own"]
    with cluster.start([*words, "--", "sh", "-c", script]) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "default\n"
            cluster.podwire("crash", "pod/own")
            cluster.podwire("heal")
            assert process.stdout.readline() == "default\n"
            previous = ("logs", "--previous", "own")
            wait_for("the log", lambda: cluster.kubectl(*previous, check=False).out == "default\n")
        finally:
            process.terminate()
    assert process.returncode == 128 + signal.SIGTERM


def test_killing_a_node_kills_its_containers(cluster: UserPodwire) -> None:
    before = processes_of(cluster)
    assert before
    node = cluster.kubectl("get", "pod", "shop", "-o", "jsonpath={.spec.nodeName}").out
    pid = next(each["pid"] for each in cluster.status()["nodes"] if each["name"] == node)
    os.kill(pid, signal.SIGKILL)
    # The supervisor starts the node again, and that its containers.
    wait_for("new processes", lambda: (now := processes_of(cluster)) and not {*before} & {*now})


def test_an_empty_dir_is_shared_with_built_in_containers_and_survives_a_reboot(
    cluster: UserPodwire,
) -> None:
    mounts = [{"name": "v", "mountPath": "/v"}]
    script = r"printf '#!/bin/sh\necho run >> /v/runs\n' > /v/count; chmod +x /v/count"
    first = {"name": "first", "image": "busybox", "command": ["sh", "-c", script]}
    made = pod(
        "counter",
        "tools:1",
        *("sh", "-c", "/v/count; exec sleep 1000"),
        volumeMounts=mounts,
        volumes=[{"name": "v", "emptyDir": {}}],
        initContainers=[{**first, "volumeMounts": mounts}],
        securityContext={"runAsUser": 1234},
        terminationGracePeriodSeconds=0,
    )
    apply(cluster, made)

    def runs() -> int:
        return cluster.kubectl("exec", "counter", "--", "cat", "/v/runs", check=False).out.count(
            "run"
        )

    wait_for("the first run", lambda: runs() == 1)
    stored = cluster.get("pod", "counter")
    node, uid = stored["spec"]["nodeName"], stored["metadata"]["uid"]
    directory = cluster.home / cluster.name / "nodes" / node / "var/lib/kubelet/pods" / uid
    assert directory.is_dir()
    cluster.podwire("crash", node)
    cluster.podwire("heal")
    wait_for("the second run", lambda: runs() == 2)
    cluster.kubectl("delete", "pod", "counter")
    wait_for("the removal of its files", lambda: not directory.exists())


def test_a_killed_cluster_is_removed_completely(cluster: UserPodwire) -> None:
    """The mounts of its containers are never unmounted."""
    status = cluster.status()
    supervisor = status["supervisor"]["pid"]
    os.kill(supervisor, signal.SIGSTOP)  # it would start the nodes again
    for pid in (*(node["pid"] for node in status["nodes"]), supervisor):
        os.kill(pid, signal.SIGKILL)
    cluster.podwire("down")
    assert not (cluster.home / cluster.name).exists()
