// Labels and owners of objects.

/** `key=value` for each label, sorted. */
export const labelsOf = (labels) =>
  Object.entries(labels ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .sort();

/** The owner that controls an object, or undefined. */
export const controllerOf = (object) =>
  object.metadata.ownerReferences?.find(({ controller }) => controller);

/** What all rows have: where an object is, and which it is. */
export function identity({ metadata }) {
  return {
    key: metadata.uid,
    uid: metadata.uid,
    namespace: metadata.namespace ?? "",
    name: metadata.name,
    since: metadata.creationTimestamp,
  };
}

/**
 * A label selector as text, for the API and for people.
 *
 * @param {{matchLabels?: Record<string, string>, matchExpressions?: any[]}} [selector]
 */
export function selectorText({ matchLabels, matchExpressions = [] } = {}) {
  const operators = { In: "in", NotIn: "notin" };
  const expressions = matchExpressions.map(({ key, operator, values }) => {
    if (operator === "Exists") return key;
    return operator === "DoesNotExist"
      ? `!${key}`
      : `${key} ${operators[operator]} (${values.join(",")})`;
  });
  return [...labelsOf(matchLabels), ...expressions].join(",");
}

/** Compares rows by namespace and name; node-2 comes before node-10. */
export const byName = (a, b) =>
  names.compare(a.namespace, b.namespace) || names.compare(a.name, b.name);

export const names = new Intl.Collator("en", { numeric: true });
