// Finds the objects in a file of YAML or JSON, and of each what its address needs.
//
// The API server reads and validates each object, so it gets the text as it was written.  Here it
// is enough to find where documents, fields and items begin and end.

import { fieldsOf, itemsOf, scalar } from "../model/yaml.js";

/**
 * The objects of a file: `{text, type, apiVersion, kind, namespace, name}`, in order.
 *
 * Items of a List are objects of their own.  Throws Error for what is no object.
 */
export function objectsOf(file) {
  const text = file.replace(/^\ufeff/, "").replace(/\r\n?/g, "\n");
  // A line "---" ends a document wherever it stands.
  const documents = text
    .split(/^---(?=\s|$)[^\S\n]*(?:#.*)?/m)
    .map((each) => each.split(/^\.\.\.\s*$/m)[0]);
  return documents
    .filter((each) => each.replace(/^\s*(#.*|%.*)?$/gm, "").trim())
    .flatMap(objectsOfDocument);
}

function objectsOfDocument(text) {
  const fields = fieldsOf(text);
  const [apiVersion, kind] = [scalar(fields.apiVersion), scalar(fields.kind)];
  if (kind.endsWith("List") && fields.items !== undefined) {
    return itemsOf(fields.items).flatMap(objectsOfDocument);
  }
  if (!apiVersion || !kind) {
    const missing = kind ? "apiVersion" : "kind";
    throw new Error(`An object has no ${missing}: ${text.trim().slice(0, 60)}…`);
  }
  const metadata = fieldsOf(fields.metadata);
  const [namespace, name] = [scalar(metadata.namespace), scalar(metadata.name)];
  return [{ apiVersion, kind, namespace, name, text, type: mediaTypeOf(text) }];
}

function mediaTypeOf(text) {
  try {
    JSON.parse(text);
    return "application/json";
  } catch {
    return "application/yaml";
  }
}
