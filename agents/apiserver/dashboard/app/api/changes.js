// What the dashboard changes in the cluster.  Each change returns `{object, warnings}`.

import { ApiError, request, write } from "./client.js";
import { pathOf } from "./kinds.js";

/** Deletes an object, but none that has taken its name meanwhile; throws ApiError. */
export function remove(kind, { namespace, name, uid }) {
  const options = {
    apiVersion: "v1",
    kind: "DeleteOptions",
    propagationPolicy: "Background",
    preconditions: { uid },
  };
  return write("DELETE", pathOf(kind, namespace, name), {
    body: JSON.stringify(options),
    type: "application/json",
  });
}

/** Sets the number of pods of a workload; throws ApiError. */
export function scale(kind, { namespace, name }, replicas) {
  return write("PATCH", pathOf(kind, namespace, name, "scale"), {
    body: JSON.stringify({ spec: { replicas } }),
    type: "application/merge-patch+json",
  });
}

/** Creates one object of a file, by default in `namespace`; throws ApiError. */
export async function create(object, namespace) {
  const [version, group = ""] = object.apiVersion.split("/").reverse();
  const root = group ? `apis/${encodeURIComponent(group)}` : "api";
  const place = `${root}/${encodeURIComponent(version)}`;
  let known;
  try {
    known = await request("GET", place);
  } catch (error) {
    if (error.code !== 404) throw error;
    known = { resources: [] };
  }
  const found = known.resources.find(
    ({ kind, name }) => kind === object.kind && !name.includes("/"),
  );
  if (!found) {
    throw new ApiError(
      404,
      `no matches for kind "${object.kind}" in version "${object.apiVersion}"`,
    );
  }
  const kind = { group, version, plural: found.name, namespaced: found.namespaced };
  // By default, the server drops a misspelled field and creates the rest; kubectl forbids that too.
  const path = `${pathOf(kind, object.namespace || namespace)}?fieldValidation=Strict`;
  return write("POST", path, { body: object.text, type: object.type });
}
