// Finds the objects in a file of YAML or JSON, and of each what its address needs.
//
// The API server reads the YAML itself.  Here it is enough to know that in a document's mapping
// only its own keys are not indented, and that a line "---" ends a document wherever it stands.

/**
 * The objects of a file: `{text, type, apiVersion, kind, namespace, name}`, in order.
 *
 * Items of a List are objects of their own.  Throws Error for what is no object.
 */
export function objectsOf(file) {
  const text = file.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");
  const documents = text
    .split(/^---(?=\s|$)[^\S\n]*(?:#.*)?/m)
    .map((each) => each.split(/^\.\.\.\s*$/m)[0]);
  return documents
    .filter((each) => each.replace(/^\s*(#.*|%.*)?$/gm, "").trim())
    .flatMap(objectsOfYaml);
}

function objectsOfJson(value) {
  if (isList(value)) return value.items.flatMap(objectsOfJson);
  const { namespace = "", name = "" } = value.metadata ?? {};
  return [
    described({ ...value, namespace, name, text: JSON.stringify(value), type: "application/json" }),
  ];
}

const isList = ({ kind, items }) => /List$/.test(kind) && Array.isArray(items);

function described({ apiVersion, kind, namespace, name, text, type }) {
  if (!apiVersion || !kind)
    throw new Error(
      `An object has no ${kind ? "apiVersion" : "kind"}: ${text.trim().slice(0, 60)}…`,
    );
  return { apiVersion, kind, namespace, name, text, type };
}

function objectsOfYaml(text) {
  if (/^\s*\{/.test(text)) return objectsOfJson(JSON.parse(text));
  const fields = fieldsOf(text.split("\n"));
  const kind = scalar(fields.kind);
  if (/List$/.test(kind) && fields.items)
    return itemsOf(fields.items.slice(1)).flatMap(objectsOfYaml);
  const metadata = metadataOf(fields.metadata);
  return [
    described({
      apiVersion: scalar(fields.apiVersion),
      kind,
      text,
      type: "application/yaml",
      namespace: scalar(metadata.namespace),
      name: scalar(metadata.name),
    }),
  ];
}

/** The lines of each field of a block mapping, by key; the first has what follows the colon. */
function fieldsOf(lines) {
  const first = lines.find((line) => /^\s*[^\s#]/.test(line)) ?? "";
  const indent = first.match(/^ */)[0].length;
  const fields = {};
  /** @type {string[] | null} */
  let current = null;
  for (const line of lines) {
    const found = line.slice(indent).match(/^(["']?)([\w./-]+)\1\s*:(?:\s+(.*))?$/);
    if (found && !line.slice(0, indent).trim()) {
      current = fields[found[2]] = [found[3] ?? ""];
    } else if (current) {
      current.push(line);
    }
  }
  return fields;
}

function metadataOf(lines = [""]) {
  const flow = lines.join(" ").match(/^\s*\{(.*)\}/);
  if (!flow) return fieldsOf(lines.slice(1));
  // Without what is nested, such as labels.
  const own = flow[1].replace(/\{[^{}]*\}/g, "").replace(/(["']):/g, "$1: ");
  return fieldsOf(own.split(",").map((each) => each.trim()));
}

/** A plain or quoted value without its comment. */
function scalar(lines) {
  const text = (lines?.[0] ?? "").trim();
  const quoted = text.match(/^(["'])(.*?)\1/);
  return quoted ? quoted[2] : text.replace(/(^|\s+)#.*$/, "");
}

/** The items of a block sequence, each as a document. */
function itemsOf(lines) {
  const first = lines.find((line) => /^\s*-\s/.test(line));
  const indent = first ? first.indexOf("-") : 0;
  const items = [];
  for (const line of lines) {
    if (line[indent] === "-" && !line.slice(0, indent).trim())
      items.push([`${" ".repeat(indent + 1)}${line.slice(indent + 1)}`]);
    else items.at(-1)?.push(line);
  }
  return items.map((item) => dedent(item).join("\n"));
}

function dedent(lines) {
  const indent = lines[0].search(/\S|$/);
  return lines.map((line) => line.slice(Math.min(indent, line.search(/\S|$/))));
}
