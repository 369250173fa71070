// Services: their addresses, and which endpoints are ready.

import { identity, labelsOf, selectorText } from "./labels.js";

/** The row of a Service; `slices` are all EndpointSlices of its namespace or of the cluster. */
export function serviceRow(service, slices) {
  const { spec, status = {} } = service;
  const endpoints = endpointRows(slices.get(sliceKey(service.metadata)) ?? []);
  // A pod is an endpoint once for each IP family.
  const count = (rows) => new Set(rows.map(({ pod, address }) => pod || address)).size;
  const ready = count(endpoints.filter(({ isReady }) => isReady));
  return {
    ...identity(service),
    type: spec.type,
    externalName: isAlias(service) ? spec.externalName : "",
    clusterIP: spec.clusterIP === "None" ? "headless" : (spec.clusterIP ?? ""),
    secondaryIPs: spec.clusterIPs?.slice(1) ?? [],
    external: [
      ...(spec.externalIPs ?? []),
      ...(status.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => ip ?? hostname),
    ],
    ports: (spec.ports ?? []).map(portText),
    nodePorts: (spec.ports ?? [])
      .filter(({ nodePort }) => nodePort)
      .map(({ nodePort, protocol = "TCP" }) => ({ nodePort, protocol })),
    endpoints: { ready, others: count(endpoints) - ready },
    selector: isAlias(service) ? [] : labelsOf(spec.selector),
  };
}

/** Whether a Service is only another name in DNS, which has no address and selects no pods. */
export const isAlias = ({ spec }) => spec.type === "ExternalName";

/** The selector of a Service's pods as text; "" if it has none. */
export const podSelector = (service) =>
  isAlias(service) ? "" : selectorText({ matchLabels: service.spec.selector ?? {} });

function portText({ name, port, targetPort, protocol = "TCP" }) {
  const target = targetPort && targetPort !== port ? ` → ${targetPort}` : "";
  return `${name ? `${name} ` : ""}${port}${protocol === "TCP" ? "" : `/${protocol}`}${target}`;
}

const sliceKey = ({ namespace, name }) => `${namespace}/${name}`;

/** EndpointSlices by the Service they belong to. */
export function slicesByService(slices) {
  const found = new Map();
  for (const slice of slices) {
    const name = slice.metadata.labels?.["kubernetes.io/service-name"];
    const key = sliceKey({ namespace: slice.metadata.namespace, name });
    if (found.has(key)) found.get(key).push(slice);
    else found.set(key, [slice]);
  }
  return found;
}

/** One row for each address; slices of several ports repeat it. */
export function endpointRows(slices) {
  const found = new Map();
  for (const { endpoints, ports } of slices) {
    for (const { addresses, conditions = {}, nodeName = "", targetRef } of endpoints ?? []) {
      const address = addresses[0];
      const known = found.get(address);
      const row = known ?? {
        key: address,
        address,
        node: nodeName,
        pod: targetRef?.kind === "Pod" ? targetRef.name : "",
        namespace: targetRef?.namespace ?? "",
        ports: [],
        isReady: false,
        isEnding: Boolean(conditions.terminating),
      };
      row.isReady ||= conditions.ready !== false;
      row.ports = [
        ...new Set([
          ...row.ports,
          ...(ports ?? []).map(({ port, protocol = "TCP" }) => `${port}/${protocol}`),
        ]),
      ];
      found.set(address, row);
    }
  }
  return [...found.values()];
}

/** Whether nodes listen for a Service: at node ports, or at its external addresses. */
export const hasOpenPorts = ({ spec }) =>
  Boolean(spec.externalIPs?.length) || (spec.ports ?? []).some(({ nodePort }) => nodePort);

/** Where this machine reaches a Service by TCP: `{key, name, addresses}` of nodes' rows. */
export function hostAddresses({ spec }, nodes) {
  const ports = (spec.ports ?? []).filter(({ protocol = "TCP" }) => protocol === "TCP");
  return nodes.flatMap(({ key, name, addresses, host }) => {
    const isExternal = addresses.some((each) => spec.externalIPs?.includes(each));
    const open = ports.flatMap(({ port, nodePort }) => [
      ...(isExternal ? [port] : []),
      ...(nodePort ? [nodePort] : []),
    ]);
    return host && open.length
      ? [{ key, name, addresses: open.map((port) => `${host}:${port}`) }]
      : [];
  });
}
