"""How the kubelet reads a Pod: the API's defaults, and each field's place."""

from __future__ import annotations

from podwire.agents.kubelet.core.probe_state import ProbeTracker
from podwire.agents.kubelet.core.spec import ContainerSpec, HookSpec, ProbeSpec
from tests.support.cluster.kubelet_values import container, container_spec, pod_spec, stamp

EXEC = {"command": ["true"]}


def test_a_probe_has_the_defaults_of_the_api() -> None:
    assert ProbeSpec.parse({"httpGet": None, "exec": EXEC}) == ProbeSpec(
        "exec",
        EXEC,
        initial_delay_s=0,
        period_s=10,
        timeout_s=1,
        success_threshold=1,
        failure_threshold=3,
    )
    assert ProbeSpec.parse(None) is None
    assert ProbeSpec.parse({"periodSeconds": 5}) is None


def test_every_setting_of_a_probe_is_read() -> None:
    section = {
        "grpc": {},
        "initialDelaySeconds": 2,
        "periodSeconds": 3,
        "timeoutSeconds": 4,
        "successThreshold": 5,
        "failureThreshold": 6,
        "terminationGracePeriodSeconds": 7,
    }
    assert ProbeSpec.parse(section) == ProbeSpec("grpc", {}, 2, 3, 4, 5, 6, 7)


def test_a_probes_result_changes_after_enough_equal_outcomes_in_a_row() -> None:
    spec = ProbeSpec.parse({"exec": EXEC, "successThreshold": 2, "failureThreshold": 3})
    tracker = ProbeTracker(spec, initial=False)
    outcomes, result = "", False
    assert not tracker.has_failed()
    for outcome in "+-++++--+----+-++":
        outcomes += outcome
        before = result
        if outcomes.endswith(("++", "---")):
            result = outcome == "+"
        assert tracker.observe(outcome == "+") is (result != before), outcomes
        assert (tracker.result, tracker.has_failed()) == (result, outcomes.endswith("---"))


def test_a_hook_is_its_one_action() -> None:
    spec = container_spec(lifecycle={"preStop": {"exec": None, "sleep": {"seconds": 3}}})
    assert (spec.post_start, spec.pre_stop) == (None, HookSpec("sleep", {"seconds": 3}))


def test_every_field_of_a_container_is_read() -> None:
    section = container(
        command=["sh"],
        args=["-c"],
        env=[{"name": "A"}],
        envFrom=[{"prefix": "B"}],
        ports=[{"containerPort": 80}],
        volumeMounts=[{"name": "data"}],
        imagePullPolicy="Never",
        workingDir="/srv",
        stdin=True,
        stdinOnce=True,
        tty=True,
        restartPolicy="Always",
        resources={"limits": {}},
        securityContext={"readOnlyRootFilesystem": True, "runAsUser": 2},
        targetContainerName="other",
        terminationMessagePath="/end",
        terminationMessagePolicy="FallbackToLogsOnError",
    )
    assert ContainerSpec.parse(section, {"runAsUser": 1, "fsGroup": 3}) == ContainerSpec(
        name="app",
        image="nginx",
        command=("sh",),
        args=("-c",),
        env=({"name": "A"},),
        env_from=({"prefix": "B"},),
        ports=({"containerPort": 80},),
        mounts=({"name": "data"},),
        pull_policy="Never",
        working_dir="/srv",
        stdin=True,
        stdin_once=True,
        tty=True,
        always_restarted=True,
        read_only_root=True,
        resources={"limits": {}},
        security={"readOnlyRootFilesystem": True, "runAsUser": 2, "fsGroup": 3},
        readiness=None,
        liveness=None,
        startup=None,
        post_start=None,
        pre_stop=None,
        target="other",
        message_path="/end",
        message_from_log=True,
    )


def test_missing_fields_of_a_container_are_empty() -> None:
    spec = container_spec()
    assert [field for field, value in spec._asdict().items() if value] == ["name", "image"]
    assert (spec.resources, spec.target, spec.message_path) == ({}, "", "")


def test_a_port_is_a_number_or_the_name_of_a_container_port() -> None:
    spec = container_spec(ports=[{"containerPort": 1}, {"name": "http", "containerPort": 8080}])
    assert [spec.port(each) for each in (80, "81", "http", "ftp")] == [80, 81, 8080, 0]


def test_a_pod_has_the_defaults_of_the_api() -> None:
    pod = pod_spec()
    assert (pod.restart_policy, pod.dns_policy, pod.grace_s) == ("Always", "ClusterFirst", 30)
    assert (pod.service_account, pod.service_links, pod.deleting) == ("default", True, False)
    assert (pod.volumes, pod.host_aliases, pod.pull_secrets) == ((), (), [])
    assert (pod.key, pod.full_name) == ("shop/web", "web_shop(u1)")


def test_the_lists_of_a_pod_are_read() -> None:
    pod = pod_spec(hostAliases=[{"ip": "10.0.0.1"}], imagePullSecrets=[{"name": "login"}])
    assert (pod.host_aliases, pod.pull_secrets) == (({"ip": "10.0.0.1"},), ["login"])


def test_the_grace_period_of_a_deletion_replaces_that_of_the_spec() -> None:
    def grace_s(**metadata: object) -> int:
        return pod_spec(metadata=metadata, terminationGracePeriodSeconds=5).grace_s

    assert grace_s(deletionTimestamp=stamp(), deletionGracePeriodSeconds=0) == 0
    assert grace_s(deletionTimestamp=stamp()) == 5
    assert grace_s(deletionGracePeriodSeconds=1) == 5


def test_a_field_path_names_the_list_that_has_the_container() -> None:
    pod = pod_spec(
        initContainers=[container("i1"), container("i2")],
        ephemeralContainers=[container("e1"), container("e2")],
    )
    assert [pod.field_path(each) for each in pod.all_containers] == [
        "spec.initContainers{i1}",
        "spec.initContainers{i2}",
        "spec.containers{app}",
        "spec.ephemeralContainers{e1}",
        "spec.ephemeralContainers{e2}",
    ]


def test_a_new_status_or_version_is_no_reason_for_a_sync() -> None:
    pod = pod_spec()
    reported = pod_spec(metadata={"resourceVersion": "2"}, status={"phase": "Running"})
    assert not pod.differs_semantically(reported)
    assert pod.differs_semantically(pod_spec(activeDeadlineSeconds=1))
    assert pod.differs_semantically(pod_spec(metadata={"labels": {"a": "b"}}))
    assert pod.differs_semantically(pod_spec(metadata={"deletionTimestamp": stamp()}))
