"""Hypothesis strategies for Kubernetes' network objects: mostly valid, with edge cases mixed in."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from hypothesis import strategies as st

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

    Values = SearchStrategy[Any]

NAME: Final = "subject"


def pick(usual: list[Any], odd: list[Any]) -> Values:
    """One of the odd values in about one draw of six."""
    return st.sampled_from(usual * (1 + 5 * len(odd) // len(usual)) + odd)


def struct(usual: dict[str, Values] | None = None, **rare: Values) -> Values:
    """Draw an object that rarely lacks a usual field, and sometimes has each other field."""
    fields = [(key, value, 0.97) for key, value in (usual or {}).items()]
    fields += [(key, value, min(0.5, 2.5 / len(rare))) for key, value in rare.items()]
    chance = st.sampled_from(range(100))

    @st.composite
    def build(draw: st.DrawFn) -> dict[str, Any]:
        return {key: draw(value) for key, value, share in fields if draw(chance) < share * 100}

    return build()


def some(item: Values, most: int = 2) -> Values:
    """A short list that is seldom empty."""
    sizes = pick([1, *range(1, most + 1)], [0])
    return sizes.flatmap(lambda size: st.lists(item, min_size=size, max_size=size))


ODD_ADDRESSES: Final = [
    "", "x", "1.2.3", "256.1.1.1", "010.001.2.3", "::ffff:1.2.3.4", "2001:db8::1", "2001:DB8:0::1",
    "fe80::1", "fe80::1%eth0", "::", "::1", "ff02::1", "ff12::5", "0.0.0.0", "127.0.0.1",
    "169.254.1.1", "224.0.0.1", "224.0.1.1", "255.255.255.255", " 1.2.3.4", "1.2.3.4/32",
]  # fmt: skip
ODD_CIDRS: Final = [
    "", "x", "10.0.0.1", "10.0.0.1/8", "10.0.0.0/33", "10.0.0.0/255.0.0.0", "010.0.0.0/8",
    "10.0.0.0/08", "10.0.0.0/", " 10.0.0.0/8 ", "2001:db8::/64", "2001:DB8::/32", "::/0",
    "::ffff:10.1.0.0/112", "fe80::%eth0/64", "10.0.0.0/-1",
]  # fmt: skip
address = pick(["192.0.2.1", "192.0.2.2", "10.1.2.3"], ODD_ADDRESSES)
cidr = pick(["10.0.0.0/8", "10.1.0.0/16", "10.1.2.3/32", "0.0.0.0/0"], ODD_CIDRS)
number = pick([53, 80, 443, 8080, 65535], [0, -1, 65536])
protocol = pick(["TCP", "TCP", "UDP", "SCTP"], ["", "tcp", "ICMP"])
label = pick(
    ["a", "web", "dns", "b-1"],
    ["", "A", "1a", "80", "-a", "a--b", "a.b", "a_b", "x" * 16, "x" * 64],
)
domain = pick(
    ["example.com", "a.b.test", "web"],
    ["", ".", "a.", "a..b", "A.com", "_a.b", "a_b.c", "*.a.b", "*", "a.*.b", "1.2.3.4", "01.2.3.4",
     "x" * 64 + ".com", "x." * 127 + "x", "*." + "x." * 126 + "x"],
)  # fmt: skip
key = pick(["app", "example.com/tier"], ["", "a/b/c", "/a", "-a", "A_b"])
value = pick(["web", "db"], ["", "a b", "x" * 64])
labels = st.dictionaries(key, value, max_size=2)
port = st.one_of(number, label)
operator = pick(["In", "NotIn", "Exists", "DoesNotExist"], ["", "Gt"])
selector = struct(
    matchLabels=labels,
    matchExpressions=some(struct({"key": key, "operator": operator}, values=some(value))),
)
policy = pick(["Cluster", "Local"], ["", "local"])
# In the bands that servers allocate from last, so that they are free on both.
cluster_ip = pick(
    ["10.96.0.50", "10.96.0.51", "None"],
    ["", "none", "10.96.0.1", "10.96.0.0", "10.111.255.255", "192.0.2.1", "fd00::1", "10.096.0.52"],
)
node_port = pick([30001, 30002, 30003], [0, -1, 80, 40000, 65536])


def named(spec: Values, annotations: Values | None = None) -> Values:
    """An object with this spec."""
    more = {} if annotations is None else {"annotations": annotations}
    metadata = struct(**more).map(lambda found: {"name": NAME, **found})
    return st.fixed_dictionaries({"metadata": metadata, "spec": spec})


_service_ports = some(
    struct(
        {"port": number, "name": label},
        protocol=protocol, targetPort=port, nodePort=node_port, appProtocol=key,
    )
)  # fmt: skip
_SERVICE_FIELDS: Final = {
    "selector": labels,
    "clusterIP": cluster_ip,
    "clusterIPs": some(cluster_ip),
    "externalIPs": some(address),
    "externalName": domain,
    "sessionAffinity": pick(["ClientIP", "None"], ["", "Cookie"]),
    "sessionAffinityConfig": struct(clientIP=struct(timeoutSeconds=pick([1, 86400], [0, 86401]))),
    "loadBalancerIP": address,
    "loadBalancerSourceRanges": some(cidr),
    "loadBalancerClass": key,
    "allocateLoadBalancerNodePorts": st.booleans(),
    "externalTrafficPolicy": policy,
    "internalTrafficPolicy": policy,
    "healthCheckNodePort": node_port,
    "publishNotReadyAddresses": st.booleans(),
    "ipFamilies": some(pick(["IPv4"], ["IPv6", "ipv4", ""])),
    "ipFamilyPolicy": pick(["SingleStack", "PreferDualStack"], ["RequireDualStack", "", "x"]),
    "trafficDistribution": pick(["PreferClose", "PreferSameNode", "PreferSameZone"], ["", "x"]),
}
_service_type = pick(["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"], ["", "x"])
_plain_ports = st.lists(
    struct(
        {"port": st.sampled_from([53, 80]), "name": st.sampled_from("abc")},
        protocol=st.sampled_from(["TCP", "UDP"]), nodePort=node_port,
    ),
    min_size=1, max_size=3, unique_by=lambda each: each.get("name"),
)  # fmt: skip


def _service_of(kind: str, usual: dict[str, Values], *rare: str) -> Values:
    """Only the fields that go with a type: most of these Services are valid."""
    keys = ("selector", "internalTrafficPolicy", "sessionAffinity", *rare)
    return struct({"type": st.just(kind), **usual}, **{key: _SERVICE_FIELDS[key] for key in keys})


_ADDRESSED: Final = ("clusterIP", "ipFamilies", "ipFamilyPolicy", "externalIPs")
_service_spec = st.one_of(
    struct({"type": _service_type, "ports": _service_ports}, **_SERVICE_FIELDS),
    _service_of("ClusterIP", {"ports": some(struct({"port": number}), 1)}, *_ADDRESSED),
    _service_of("ClusterIP", {"clusterIP": st.just("None")}, "ipFamilies", "ipFamilyPolicy"),
    _service_of("ExternalName", {"externalName": domain, "ports": _plain_ports}),
    _service_of("NodePort", {"ports": _plain_ports}, "externalTrafficPolicy", *_ADDRESSED),
    _service_of(
        "LoadBalancer", {"ports": _plain_ports, "externalTrafficPolicy": policy},
        "allocateLoadBalancerNodePorts", "healthCheckNodePort", "loadBalancerClass",
        "loadBalancerSourceRanges",
    ),
)  # fmt: skip
service = named(
    _service_spec,
    st.one_of(
        st.none(),
        st.just({}),
        st.dictionaries(
            st.sampled_from(
                [
                    "service.beta.kubernetes.io/load-balancer-source-ranges",
                    "service.kubernetes.io/topology-mode",
                    "service.kubernetes.io/topology-aware-hints",
                ]
            ),
            st.sampled_from(["Auto", "", "10.0.0.0/8, 192.0.2.0/24", "10.0.0.0/8,", " "]),
            max_size=2,
        ),
    ),
)
service_patch = named(struct(type=_service_type, ports=_service_ports, **_SERVICE_FIELDS))

_hints = some(struct({"name": domain}))
_endpoint = struct(
    {"addresses": some(pick(["10.1.2.3", "10.1.2.4"], [*ODD_ADDRESSES[::2], "example.com"]))},
    conditions=struct(ready=st.booleans(), serving=st.booleans(), terminating=st.booleans()),
    hostname=label,
    nodeName=domain,
    zone=value,
    targetRef=struct(kind=st.just("Pod"), name=label),
    deprecatedTopology=labels,
    hints=struct(forZones=_hints, forNodes=_hints),
)
endpoint_slice = struct(
    {
        "addressType": pick(["IPv4", "IPv4", "IPv4", "IPv6", "FQDN"], ["", "IP"]),
        "endpoints": some(st.one_of(_endpoint, struct({"addresses": some(address | domain)}))),
    },
    ports=some(struct(name=label, port=number, protocol=protocol, appProtocol=key)),
).map(lambda found: {"metadata": {"name": NAME}, **found})

_policy_ports = some(struct(port=port, protocol=protocol, endPort=number))
_block = struct({"cidr": cidr}, **{"except": some(cidr)})
_peers = some(
    st.one_of(
        struct({"ipBlock": _block}),
        struct({"podSelector": selector}, namespaceSelector=selector),
        struct(podSelector=selector, namespaceSelector=selector, ipBlock=_block),
    )
)
network_policy = named(
    struct(
        podSelector=selector,
        ingress=some(struct(ports=_policy_ports, **{"from": _peers})),
        egress=some(struct(ports=_policy_ports, to=_peers)),
        policyTypes=some(pick(["Ingress", "Egress"], ["", "ingress"]), 3),
    )
)

_service_backend = struct(
    {
        "name": label,
        "port": st.one_of(struct({"number": number}), struct(name=label, number=number)),
    }
)
_resource = struct({"kind": pick(["Bucket"], ["", "a/b"]), "name": domain}, apiGroup=domain)
_backend = st.one_of(
    struct({"service": _service_backend}), struct(service=_service_backend, resource=_resource)
)
_path = struct(
    {
        "path": pick(["/", "/a/b"], ["", "a", "//", "/a/./b", "/a/..", "/%2F", "/(.*", "/a b"]),
        "pathType": pick(["Prefix", "Exact", "ImplementationSpecific"], ["", "prefix"]),
        "backend": _backend,
    }
)
ingress = named(
    struct(
        {"rules": some(struct(host=domain, http=struct({"paths": some(_path)})))},
        defaultBackend=_backend,
        ingressClassName=domain,
        tls=some(struct(hosts=some(domain), secretName=domain)),
    ),
    st.dictionaries(st.just("kubernetes.io/ingress.class"), domain, max_size=1),
)

_container_ports = some(
    struct(
        {"containerPort": number}, name=label, protocol=protocol, hostPort=number, hostIP=address
    )
)


def _containers(*names: str) -> Values:
    containers = (
        struct(ports=_container_ports).map(lambda ports, n=n: {"name": n, "image": "a:1", **ports})
        for n in names
    )
    return st.tuples(*containers).map(list)


_sysctl = pick(
    ["net.ipv4.tcp_syncookies", "net/core/somaxconn", "kernel.shm_rmid_forced", "kernel.sem"],
    ["", "net", "Net.a", "net..a", "net.*", "fs.mqueue.msg_max", "kernel/msgmax", "x" * 254],
)
pod = named(
    struct(
        {"containers": st.one_of(_containers("a"), _containers("a", "b"))},
        initContainers=_containers("i", "j"),
        hostNetwork=st.booleans(),
        hostIPC=st.booleans(),
        hostUsers=st.booleans(),
        dnsPolicy=pick(["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"], ["", "x"]),
        dnsConfig=struct(
            nameservers=some(address, 4),
            searches=some(domain),
            options=some(struct({"name": pick(["ndots"], [""])}, value=pick(["2"], [""]))),
        ),
        hostAliases=some(struct({"ip": address}, hostnames=some(domain))),
        hostname=label,
        hostnameOverride=domain,
        subdomain=label,
        setHostnameAsFQDN=st.booleans(),
        enableServiceLinks=st.booleans(),
        securityContext=struct({"sysctls": some(struct({"name": _sysctl, "value": value}))}),
    )
)

ip_address = st.fixed_dictionaries(
    {
        "metadata": struct({"name": address}),
        "spec": struct(
            {"parentRef": struct({"resource": key, "name": key}, group=domain, namespace=key)}
        ),
    }
)
service_cidr = named(struct({"cidrs": some(cidr, 3)}))

_words = some(pick(["get", "list", "*"], ["", "Get"]))
_urls = some(pick(["/", "/a/*", "*"], ["", "a", "/a*", "/*/a", "/a b", "//", "/*/*"]))
_subject = st.one_of(
    struct({"kind": st.just("User"), "user": struct({"name": label})}),
    struct(
        {"kind": pick(["ServiceAccount", "Group"], ["", "x"])},
        serviceAccount=struct({"name": domain, "namespace": label}),
        group=struct({"name": label}),
    ),
)
_flow_rule = struct(
    {"subjects": some(_subject)},
    resourceRules=some(
        struct(
            {"verbs": _words, "apiGroups": _words, "resources": _words},
            namespaces=_words, clusterScope=st.booleans(),
        )
    ),
    nonResourceRules=some(struct({"verbs": _words, "nonResourceURLs": _urls})),
)  # fmt: skip
flow_schema = named(
    struct(
        {"priorityLevelConfiguration": struct({"name": domain})},
        matchingPrecedence=pick([2, 10000], [0, 1, -1, 10001]),
        distinguisherMethod=struct({"type": pick(["ByUser", "ByNamespace"], ["", "x"])}),
        rules=some(_flow_rule),
    )
)
_amount = pick([1, 8, 64, 100], [0, -1, 101, 10_000_001])
_response = struct(
    {"type": pick(["Queue", "Reject"], ["", "x"])},
    queuing=struct(queues=_amount, handSize=_amount, queueLengthLimit=_amount),
)
_shares = {"nominalConcurrencyShares": _amount, "lendablePercent": _amount}
priority_level = named(
    struct(
        {
            "type": pick(["Limited"], ["Exempt", ""]),
            "limited": struct(
                {"limitResponse": _response}, borrowingLimitPercent=_amount, **_shares
            ),
        },
        exempt=st.one_of(st.none(), struct(**_shares)),
    )
)

OBJECTS: Final = {
    "Service": service,
    "EndpointSlice": endpoint_slice,
    "NetworkPolicy": network_policy,
    "Ingress": ingress,
    "Pod": pod,
    "IPAddress": ip_address,
    "ServiceCIDR": service_cidr,
    "FlowSchema": flow_schema,
    "PriorityLevelConfiguration": priority_level,
}
