"""Modules and packages that have moved since release 0.2.0; ``old_names.py`` follows them."""

from typing import Final

# Old package, new package, and the modules that moved; "old>new" is one that was also renamed.
_MOVES: Final = (
    ("agents.flannel.core", "emulator.base", "gotime>go_duration"),
    ("emulator.compare", "emulator.compare", "story>scenario contestants>variants figures>results"),
    ("emulator.cli", "emulator.cli", "plugin_verb>plugin_subcommand"),
    ("emulator.testing", "emulator.testing", "stock>cluster_pool"),
    ("agents.node", "agents.node", "gathering>startup_barrier"),
    ("emulator.shell.commands.kubectl.core", "emulator.kube.apimachinery", "jsonpath"),
    ("emulator", "emulator.base", "errors patterns"),
    (
        "emulator.runtime",
        "emulator.base",
        "clock rng ticks notes>rate_limited_warnings notices single_error stretches>stalls usage "
        "interrupts open_files",
    ),
    ("emulator.runtime", "emulator.host", "role"),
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
        "immortal order>code_layout order_file>profile_file order_recorder>profile_recorder "
        "early_names>interned_strings",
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
    (
        "emulator.runtime",
        "emulator.host.sockets",
        "control guard>peer_uid health listener own_servers core",
    ),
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
        "admin_kubeconfig authority blocks>loopback_ranges contents credentials directory home "
        "kubeconfig pki resuming sockets stored log_file",
    ),
    (
        "emulator.cluster",
        "emulator.cluster.supervisor",
        "supervisor>daemon caller capacity helper joining laptop launch lifetime membership "
        "process process_faults role_state>component_state slowness starting status_document "
        "watched_process zygote",
    ),
    (
        "emulator.cluster",
        "emulator.cluster.components",
        "control_plane_role>control_plane_process controlplane etcd_role>etcd first_objects "
        "role_table>table roles>nodes",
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
    ("emulator.cli", "emulator.cluster.state", "log_lines"),
    ("emulator.cli", "emulator.cli.faults", "cut impair fail heal"),
    (
        "emulator.cli",
        "emulator.cli.components",
        "etcd controlplane node single_role>foreground etcd_access host_identity",
    ),
    (
        "agents.node",
        "agents.node.gateway",
        "outside>stack name_server host_resolver node_ports host_ports early_ports",
    ),
    ("agents.kubelet", "agents.kubelet.api", "server exec_stream http_proxy port_forward tunnel"),
)

# The same for modules that moved after their package; the old package has its current name.
_GROUPED: Final = (
    (
        "emulator.host.linux",
        "emulator.host.linux",
        "twins>host_namespaces cable>host_link wires>link_device processor_groups>cgroups",
    ),
    (
        "emulator.host.sockets.core",
        "emulator.host.sockets.core",
        "guard>peer_uid refusal>rejection",
    ),
    ("emulator.kube.client", "emulator.kube.client", "answers>responses"),
    ("agents.node", "agents.node.control", "observe probes joined_programs"),
    ("emulator.net.stack.flow_cache", "emulator.net.stack.flow_cache.ipv4", "outer"),
    ("emulator.net.stack.flow_cache.ipv4", "emulator.net.stack.flow_cache", "echo entry shared"),
    ("agents.bird.core.filters", "agents.bird.core.routes", "cache>filter_cache"),
    ("emulator.base", "emulator.host", "role"),
    ("emulator.host.oci", "emulator.userland.workloads", "images>stored_images"),
    ("emulator.net.stack.netfilter", "emulator.net.wire", "rewrite"),
    ("emulator.net.stack.sock", "emulator.net.wire", "segment>tcp_segment"),
    (
        "agents.apiserver",
        "agents.apiserver.handlers",
        "batches computed discovery event_batches health heartbeats metrics rest subresources "
        "watching",
    ),
    (
        "agents.apiserver",
        "agents.apiserver.registry",
        "objects crds conversion quotas allocators services ip_addresses installed_dns "
        "bootstrap evictions",
    ),
    (
        "agents.apiserver",
        "agents.apiserver.storage",
        "cache store etcd_store compaction revisions watchers lists sharing>worker_pool",
    ),
    ("agents.apiserver", "agents.apiserver.proxy", "nodeproxy httpproxy portforward spdy streams"),
    (
        "agents.apiserver",
        "agents.apiserver.protocol",
        "call inner_request>request negotiate body protobuf forms streaming patching",
    ),
    ("agents.apiserver", "agents.apiserver.authentication", "auth>authenticator tokens"),
    ("agents.apiserver", "agents.apiserver.openapi", "openapi>documents swagger"),
    (
        "emulator.kube.apimachinery",
        "emulator.kube.apimachinery.patch",
        "applyconfigurations fieldset jsonpatches lastapplied mergepatch serverside strategic",
    ),
    (
        "emulator.kube.apimachinery",
        "emulator.kube.apimachinery.schema",
        "schemaformats>formats schemarules>rules schemashapes>shapes structural",
    ),
    (
        "emulator.kube.apimachinery",
        "emulator.kube.apimachinery.policy",
        "disruptions limitranger podsecurity quota",
    ),
    (
        "emulator.kube.apimachinery.kinds.core",
        "emulator.kube.apimachinery.kinds.core.validation",
        "claimvalidation>claims configdata limitvalidation>limits quotavalidation>quotas "
        "servicevalidation>services volumevalidation>volumes",
    ),
    (
        "emulator.userland.images",
        "emulator.userland.images.tools",
        "alpine busybox centos curl debian dnsutils kubectl netshoot network_multitool ubuntu",
    ),
    (
        "emulator.userland.images",
        "emulator.userland.images.demos",
        "color dockercoins_hasher dockercoins_rng dockercoins_webui dockercoins_worker "
        "gb_frontend gb_redis_follower gb_redisslave hello hello_app hello_app_cdn "
        "hello_app_tls hello_frontend hello_go_gke hpa_example kubernetes_bootcamp kubia "
        "kubia_unhealthy node_hello webapp_color",
    ),
    (
        "emulator.userland.shell.commands.text",
        "emulator.userland.shell.commands.binary",
        "base64 checksum od",
    ),
    (
        "emulator.userland.shell.commands.text",
        "emulator.userland.shell.commands.output",
        "echo printf seq yes",
    ),
    (
        "emulator.userland.shell.commands.system",
        "emulator.userland.shell.commands.processes",
        "kill pgrep ps sleep timeout watch",
    ),
    (
        "emulator.userland.shell.commands.kubectl.verbs",
        "emulator.userland.shell.commands.kubectl.verbs.debugging",
        "attach describe exec logs portforward proxy",
    ),
    ("emulator.net.stack.netfilter", "emulator.net.stack.netfilter", "unread>lazy"),
    ("etcd.core", "etcd.core.encoding", "bbolt crc32c gateway_json gojson protowire"),
    ("etcd.server", "etcd.server.crypto", "auth_hash>passwords auth_jwt>jwt selfcert"),
    ("emulator.userland.dns", "emulator.userland.dns", "asking>queries"),
    ("emulator.userland.images.agnhost", "emulator.userland.images.agnhost", "asking>http_client"),
    (
        "emulator.userland.shell.commands.dns",
        "emulator.userland.shell.commands.dns",
        "question>query",
    ),
    (
        "emulator.userland.shell.commands.kubectl.core",
        "emulator.userland.shell.commands.kubectl.core",
        "made>generators",
    ),
    ("emulator.userland.nginx.core", "emulator.userland.nginx.core", "answer>response"),
    ("emulator.userland.redis.core", "emulator.userland.redis.core", "refusals>rejections"),
    ("agents.kubelet", "agents.kubelet", "volume_folders>volume_directories"),
)


def _expand(moves: tuple[tuple[str, str, str], ...]) -> dict[str, str]:
    return {
        f"{old}.{name.partition('>')[0]}": f"{new}.{name.rpartition('>')[2]}"
        for old, new, names in moves
        for name in names.split()
    }


def _all_moves() -> dict[str, str]:
    """Map both earlier names of a module that moved twice to its current name."""
    first, second = _expand(_MOVES), _expand(_GROUPED)
    twice = {
        old + name.removeprefix(package): current
        for old, package in first.items()
        for name, current in second.items()
        if name.startswith(f"{package}.")
    }
    return first | second | twice


MOVED: Final = _all_moves()
# Packages whose modules went to several others.
DISSOLVED: Final = ("emulator.runtime",)
# Moves since then, in order: the old and the new name of a module or a package.
LATER: Final = (
    ("emulator.cluster.diagnosis", "emulator.diagnosis"),
    ("emulator.cluster.map", "emulator.map"),
    ("emulator.cluster.faults.units", "emulator.net.fault_settings"),
    ("emulator.cluster.faults.resetting", "emulator.cluster.faults.connection_reset"),
    ("emulator.testing.search.exploring", "emulator.testing.search.explorer"),
    ("emulator.testing.search.minimizing", "emulator.testing.search.core.shrinker"),
    ("emulator.testing.search.minimizer", "emulator.testing.search.core.shrinker"),
    ("emulator.testing.search.core.drawing", "emulator.testing.search.core.generator"),
    ("emulator.testing.search.core.shrinking", "emulator.testing.search.core.shrinker"),
    ("emulator.cli.faults.link", "emulator.cli.faults.inject"),
    ("emulator.cli.faults.cut", "emulator.cli.faults.inject"),
    ("emulator.cli.faults.fail", "emulator.cli.faults.inject"),
    ("emulator.cli.faults.impair", "emulator.cli.faults.inject"),
    ("emulator.cli.faults.incident", "emulator.cli.faults.inject"),
    ("emulator.cli.faults.reset", "emulator.cli.faults.inject"),
    ("emulator.cluster.client.ending", "emulator.cluster.client.shutdown"),
    ("emulator.cluster.client.following", "emulator.cluster.client.container_watch"),
    ("emulator.cluster.client.joining", "emulator.cluster.client.pod_namespace"),
    ("emulator.cluster.multihost.first.deciding", "emulator.cluster.multihost.first.roster_editor"),
    ("emulator.cluster.multihost.first.ending", "emulator.cluster.multihost.first.shutdown"),
    ("emulator.cluster.multihost.first.opening", "emulator.cluster.multihost.first.directory"),
    (
        "emulator.cluster.multihost.hub.etcd.forwarding",
        "emulator.cluster.multihost.hub.etcd.dispatcher",
    ),
    ("emulator.cluster.multihost.link.dialing", "emulator.cluster.multihost.link.dialer"),
    (
        "emulator.cluster.multihost.member.enrolling",
        "emulator.cluster.multihost.member.application",
    ),
    ("emulator.cluster.multihost.member.following", "emulator.cluster.multihost.member.follower"),
    ("emulator.cluster.multihost.supervising", "emulator.cluster.multihost.machines"),
    ("emulator.cluster.state.resuming", "emulator.cluster.state.retention"),
    ("emulator.cluster.supervisor.joining", "emulator.cluster.supervisor.node_changes"),
    ("emulator.cluster.supervisor.starting", "emulator.cluster.supervisor.startup"),
    ("agents.apiserver.aggregation.dialing", "agents.apiserver.aggregation.connections"),
    ("agents.apiserver.handlers.watching", "agents.apiserver.handlers.watch_stream"),
    ("agents.apiserver.rbac.core.writing", "agents.apiserver.rbac.core.shorthand"),
    ("agents.apiserver.rbac.following", "agents.apiserver.rbac.derived_state"),
    ("agents.calico.cni.core.wiring", "agents.calico.cni.core.pod_links"),
    ("agents.calico.felix.core.reading", "agents.calico.felix.core.state_reader"),
    ("agents.controllers.job.core.counting", "agents.controllers.job.core.pod_counts"),
    ("agents.controllers.job.core.ending", "agents.controllers.job.core.outcome"),
    ("agents.flannel.programming", "agents.flannel.kernel_sync"),
    ("agents.kubelet.core.stopping", "agents.kubelet.core.termination"),
    ("agents.kubelet.stopping", "agents.kubelet.termination"),
    ("agents.kubelet.pulling", "agents.kubelet.image_puller"),
    ("agents.node.fabric.impairing", "agents.node.fabric.impairments"),
    ("agents.node.joining", "agents.node.late_join"),
    ("agents.weave.parts.forming", "agents.weave.parts.mesh_startup"),
    ("emulator.cli.machines.listening", "emulator.cli.machines.listen_options"),
    ("emulator.compare.drawing", "emulator.compare.chart_selection"),
    ("emulator.kube.client.sharing", "emulator.kube.client.shared_parts"),
    ("emulator.userland.images.agnhost.serving", "emulator.userland.images.agnhost.server_base"),
    ("etcd.core.http2.sending", "etcd.core.http2.sender"),
    ("emulator.diagnosis.core.services.objects", "emulator.diagnosis.core.objects"),
    ("emulator.diagnosis.core.routing.obstacle", "emulator.diagnosis.core.obstacle"),
    ("emulator.diagnosis.core.datapath.places", "emulator.diagnosis.core.places"),
    ("emulator.reach.inputs.syntax", "emulator.kube.manifests.reader"),
    ("emulator.diagnosis.core.routing.reach", "emulator.diagnosis.core.reach"),
    ("emulator.diagnosis.core.reach", "emulator.diagnosis.core.survey"),
    (
        "emulator.diagnosis.core.datapath.explain",
        "emulator.diagnosis.core.explainers.kernel_losses",
    ),
    (
        "emulator.diagnosis.core.services.explainer",
        "emulator.diagnosis.core.explainers.service_failures",
    ),
    (
        "emulator.diagnosis.core.services.proxies",
        "emulator.diagnosis.core.explainers.service_failures",
    ),
    ("emulator.diagnosis.core.routing.consequences", "emulator.diagnosis.core.causes"),
    ("emulator.diagnosis.core.ordering", "emulator.diagnosis.core.causal_order"),
    ("emulator.diagnosis.probing", "emulator.diagnosis.prober"),
    ("emulator.diagnosis.settling", "emulator.diagnosis.lasting_findings"),
    ("emulator.diagnosis.tracing", "emulator.diagnosis.tracer"),
    ("emulator.diagnosis.traced", "emulator.diagnosis.trace_result"),
    ("emulator.testing.serving.instance", "emulator.testing.instances.instance"),
    ("emulator.testing.serving.freezer", "emulator.testing.instances.freezer"),
    ("emulator.testing.serving.dialing.patches", "emulator.testing.patches.installer"),
    (
        "emulator.testing.serving.dialing.blocking",
        "emulator.testing.serving.dialing.blocking_sockets",
    ),
    ("emulator.testing.serving.network.raw", "emulator.testing.serving.network.plain_sockets"),
    (
        "emulator.testing.serving.network.virtual_bridge",
        "emulator.testing.serving.network.socket_pair",
    ),
    ("emulator.testing.serving.dialing", "emulator.testing.serving.network"),
    ("emulator.testing.serving.pausing", "emulator.testing.serving.thread_pauses"),
    ("emulator.testing.serving.unwinding", "emulator.testing.serving.teardown"),
    ("emulator.testing.serving.joined", "emulator.testing.serving.host_programs"),
    ("emulator.testing.simulation.blocking", "emulator.testing.simulation.thread_hooks"),
    ("emulator.testing.plugin.replaying", "emulator.testing.plugin.replay"),
    ("emulator.testing.plugin.reporting", "emulator.testing.plugin.reporter"),
    ("emulator.testing.plugin.searching", "emulator.testing.plugin.fault_search"),
    ("emulator.testing.report.collecting", "emulator.testing.report.builder"),
    ("emulator.testing.report.observing", "emulator.testing.report.observation"),
    ("emulator.testing.cleaning", "emulator.testing.shared_cleanup"),
    ("emulator.testing.backends.process", "emulator.testing.backends.subcommands"),
    ("emulator.testing.waiting", "emulator.testing.conditions"),
    ("emulator.testing.watching", "emulator.testing.watches"),
    ("emulator.testing.capturing", "emulator.testing.captures"),
    ("emulator.testing.recording", "emulator.testing.node_captures"),
    ("emulator.kube.client.backoff", "emulator.base.backoff"),
    ("emulator.cluster.multihost.core.roster", "emulator.cluster.spec.roster"),
    ("emulator.cluster.multihost.plans", "emulator.cluster.state.roster_file"),
    ("emulator.cluster.multihost.hub.relays", "emulator.cluster.components.hub_relays"),
    ("emulator.cluster.multihost.hub.addresses", "emulator.cluster.components.hub_addresses"),
    ("emulator.cluster.supervisor.watched_process", "emulator.host.watched_process"),
    ("emulator.cluster.client.convergence", "emulator.cluster.supervisor.convergence"),
    ("emulator.cluster.supervisor.launch", "emulator.cluster.launch"),
    ("emulator.cluster.components.table", "emulator.cluster.component_table"),
    ("emulator.cluster.client.pod_names", "emulator.kube.client.pod_references"),
    ("emulator.cluster.spec.fabric.reading", "emulator.cluster.spec.fabric.layout_fields"),
    ("emulator.cluster.spec.fabric.addressing", "emulator.cluster.spec.fabric.subnets"),
    ("emulator.cluster.spec.fabric.wiring", "emulator.cluster.spec.fabric.interfaces"),
    ("emulator.cluster.spec.kind_config.decoding", "emulator.cluster.spec.kind_config.decoder"),
    ("emulator.cli.lifecycle.running", "emulator.cli.lifecycle.launcher"),
    ("emulator.cli.lifecycle.detaching", "emulator.cli.lifecycle.background"),
    ("emulator.cli.lifecycle.draining", "emulator.cli.lifecycle.node_drain"),
    ("emulator.cli.lifecycle.listing", "emulator.cli.lifecycle.cluster_list"),
    ("emulator.testing.cluster_life", "emulator.testing.cluster_lifecycle"),
    ("emulator.cluster.spec.clients", "emulator.cluster.spec.machines"),
    ("emulator.cluster.spec.external_dns", "emulator.cluster.spec.addons"),
    ("emulator.cluster.spec.proxy_mode", "emulator.cluster.spec.addons"),
    ("agents.kubelet.core.sandbox", "agents.kubelet.sandbox"),
    ("agents.kubelet.core.content", "agents.kubelet.pod_content"),
    ("emulator.testing.serving.chosen_network", "emulator.testing.backends.chosen_network"),
    ("agents.node.control.followers", "agents.node.control.programs.followers"),
    ("agents.node.control.host_containers", "agents.node.control.programs.host_containers"),
    ("agents.node.control.joined_programs", "agents.node.control.programs.joined"),
    ("emulator.map.core.probe.way", "emulator.map.core.probe.legs"),
    ("emulator.map.core.scene.grouping", "emulator.map.core.scene.rows"),
    ("emulator.map.core.scene.fabric.cabling", "emulator.map.core.scene.fabric.cables"),
    ("emulator.cluster.faults.connection_reset", "emulator.cluster.faults.actions"),
    ("emulator.base.go_duration", "emulator.base.go.durations"),
    ("emulator.base.go_regexp", "emulator.base.go.regexp"),
    ("emulator.cli.tables", "emulator.base.text.tables"),
    ("emulator.base.printable", "emulator.base.text.printable"),
)
