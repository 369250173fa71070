// Splits the text of a YAML node into the texts of its children, in block or flow style.
//
// JSON is flow style too.  Nothing is validated here, and aliases are not resolved.

// What may precede a node: space, comments, an anchor and a tag.
const LEADING = /^(?:\s|#.*\n|[&!]\S+\s)*/;
const DOUBLE_QUOTED = String.raw`"[^"\\]*(?:\\[^][^"\\]*)*"`;
const SINGLE_QUOTED = "'[^']*(?:''[^']*)*'";
const QUOTED = new RegExp(`^(?:${DOUBLE_QUOTED}|${SINGLE_QUOTED})`);
// In flow style, a plain scalar ends before a bracket, a comma, ": " or " #".
const PLAIN = String.raw`(?:[^\s[\]{},:]|:(?![\s[\]{},])|\s+(?=[^\s#[\]{},:]))+`;
const FLOW_TOKEN = new RegExp(
  [/\s+|#.*|[[\]{},:]|[&!][^\s[\]{},]*/.source, DOUBLE_QUOTED, SINGLE_QUOTED, PLAIN].join("|"),
  "g",
);

const withoutLeading = (text) => `${text}\n`.replace(LEADING, "");

/**
 * The text of each field of a mapping, by key.  Throws Error if its brackets do not match.
 *
 * @returns {Record<string, string | undefined>}
 */
export function fieldsOf(text = "") {
  const node = withoutLeading(text);
  if (!node.startsWith("{")) return blockFields(text.split("\n"));
  return Object.fromEntries(flowEntries(node).map(({ key, value }) => [scalar(key), value]));
}

/** The items of a sequence, each as a document.  Throws Error if its brackets do not match. */
export function itemsOf(text) {
  const node = withoutLeading(text);
  if (!node.startsWith("[")) return blockItems(text.split("\n"));
  return flowEntries(node).map(({ value }) => value);
}

/** A plain or quoted value without its comment; "" for null. */
export function scalar(text = "") {
  const node = withoutLeading(text);
  const quoted = node.match(QUOTED)?.[0];
  if (quoted) return quoted.slice(1, -1).replaceAll("\\/", "/");
  const plain = node.split(/\n|\s#/, 1)[0].trim();
  return ["null", "~"].includes(plain) ? "" : plain;
}

/** The entries between a node's outer brackets; in a sequence, their keys are "". */
function flowEntries(node) {
  const entries = [];
  let [depth, start, key] = [0, 1, ""];
  for (const { 0: token, index } of node.matchAll(FLOW_TOKEN)) {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (depth === 1 && token === ":" && !key) {
      [key, start] = [node.slice(start, index), index + 1];
    } else if (depth === 0 || (depth === 1 && token === ",")) {
      const value = node.slice(start, index);
      // A comma may follow the last entry.
      if (key || withoutLeading(value)) entries.push({ key, value });
      [key, start] = ["", index + 1];
    }
    if (depth > 0) continue;
    const rest = withoutLeading(node.slice(start)).trim();
    if (!rest) return entries;
    throw new Error(`Expected a line "---" or the end before: ${rest.slice(0, 60)}…`);
  }
  throw new Error(`A closing bracket is missing in: ${node.trim().slice(0, 60)}…`);
}

/** The fields of a block mapping, whose own keys are all indented like the first. */
function blockFields(lines) {
  const indent = (lines.find((line) => /^\s*[^\s#&!%]/.test(line)) ?? "").search(/\S|$/);
  /** @type {Record<string, string>} */
  const fields = {};
  let key = "";
  for (const line of lines) {
    const found = line.slice(indent).match(/^(["']?)([\w./-]+)\1\s*:(?:\s+(.*))?$/);
    if (found && !line.slice(0, indent).trim()) {
      key = found[2];
      fields[key] = found[3] ?? "";
    } else if (key) {
      fields[key] += `\n${line}`;
    }
  }
  return fields;
}

function blockItems(lines) {
  const first = lines.find((line) => /^\s*-(\s|$)/.test(line));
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
