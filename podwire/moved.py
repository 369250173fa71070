"""Modules and packages that have moved since release 0.2.0; ``old_names.py`` follows them."""

from typing import Final

# Old package, new package, and the modules that moved; "old>new" is one that was also renamed.
_MOVES: Final = (
    ("agents.flannel.core", "emulator.base", "gotime>go_duration"),
    ("emulator.shell.commands.kubectl.core", "emulator.kube.apimachinery", "jsonpath"),
    ("emulator", "emulator.base", "errors patterns"),
    (
        "emulator.runtime",
        "emulator.base",
        "clock rng ticks notes notices single_error stretches usage interrupts open_files role",
    ),
    ("emulator.runtime.core", "emulator.base", "control_frames"),
    (
        "emulator.runtime",
        "emulator.base.files",
        "kept_file output_file read_file removal replace_file textfile yamlloader yamltext",
    ),
    ("emulator.cluster", "emulator.base.files", "cache_files user_files"),
    ("emulator.runtime", "emulator.base.tls", "certificates tls>buffers webhook_tls>webhooks"),
    ("emulator.runtime", "emulator.base.cpython", "memory"),
    (
        "emulator.cluster",
        "emulator.base.cpython",
        "immortal order order_file order_recorder early_names",
    ),
    ("emulator", "emulator.net", "addr wire netstack>stack sim"),
    (
        "emulator.runtime",
        "emulator.net.aio",
        "asyncio_network stack stack_http stack_servers stack_tls stack_transport host_network "
        "remote_network socket_server relay taken_over kernel_driver",
    ),
    ("emulator.runtime.core", "emulator.net.aio", "socket_frames"),
    (
        "emulator.runtime",
        "emulator.net.udp",
        "underlay underlay_socket held_ports sniffers real_mtu",
    ),
    ("emulator.runtime", "emulator.host.sockets", "control guard health listener own_servers core"),
    ("emulator", "emulator.host", "linux oci"),
    ("emulator", "emulator.kube", "apimachinery kubeclient>client"),
    ("emulator", "emulator.userland", "shell dns images nginx redis ingress workloads"),
    (
        "emulator.cluster",
        "emulator.cluster.spec",
        "addons balancer_pool default_networks external_dns field_descriptions fields "
        "node_fields node_labels other_tools plan proxy_mode request schema spec>cluster_file "
        "timings kind_config kind_origin",
    ),
    (
        "emulator.cluster",
        "emulator.cluster.state",
        "admin_kubeconfig authority blocks contents credentials directory home kubeconfig pki "
        "resuming sockets stored log_file",
    ),
    (
        "emulator.cluster",
        "emulator.cluster.supervisor",
        "supervisor>daemon caller capacity helper joining laptop launch lifetime membership "
        "process process_faults role_state slowness starting status_document watched_process "
        "zygote",
    ),
    (
        "emulator.cluster",
        "emulator.cluster.components",
        "control_plane_role controlplane etcd_role first_objects role_table roles",
    ),
    ("emulator.cluster", "emulator.cluster.virtual", "virtual>cluster simulated simulated_servers"),
    ("emulator", "emulator.cluster", "running>client"),
    (
        "emulator.testing",
        "emulator.testing.backends",
        "machines processes virtual process warm warm_server leftovers",
    ),
    (
        "emulator.testing",
        "emulator.testing.serving",
        "asgi programs httpx_client clients joined host_access",
    ),
    (
        "emulator.cli",
        "emulator.cli.lifecycle",
        "up down start stop status nodes demo progress health doctor",
    ),
    ("emulator.cli", "emulator.cli.faults", "cut impair fail heal"),
    (
        "emulator.cli",
        "emulator.cli.components",
        "etcd controlplane node single_role etcd_access host_identity",
    ),
    (
        "agents.node",
        "agents.node.gateway",
        "outside>stack name_server host_resolver node_ports host_ports early_ports",
    ),
    ("agents.kubelet", "agents.kubelet.api", "server exec_stream http_proxy port_forward tunnel"),
)

MOVED: Final = {
    f"{old}.{name.partition('>')[0]}": f"{new}.{name.rpartition('>')[2]}"
    for old, new, names in _MOVES
    for name in names.split()
}
# Packages whose modules went to several others.
DISSOLVED: Final = ("emulator.runtime",)
