// The format of a saved replay: one HTML document with the page's modules, its styles and a history.
//
// Everything is encoded in base64, so that no name in it can end an element or start another one.

/** The element that contains the history. */
export const HISTORY_ID = "history";
/** The module that shows it. */
export const ENTRY = "replay.js";

const IMPORT = /^(import\s[^;]*?from\s+")(\.[^"]+)(";)/gm;

const resolve = (specifier, path) => new URL(specifier, `file:///${path}`).pathname.slice(1);

/** Returns the paths of the modules that the module at `path` imports. */
export const importsOf = (path, source) =>
  [...source.matchAll(IMPORT)].map(([, , specifier]) => resolve(specifier, path));

/** @param {Uint8Array} bytes */
function base64(bytes) {
  const pieces = [];
  // A function takes a limited number of arguments.
  for (let at = 0; at < bytes.length; at += 0x8000)
    pieces.push(String.fromCharCode(...bytes.subarray(at, at + 0x8000)));
  return btoa(pieces.join(""));
}

const dataUrl = (type, text) =>
  `data:${type};charset=utf-8;base64,${base64(new TextEncoder().encode(text))}`;

const transformed = (content, stream) =>
  new Response(new Blob([content]).stream().pipeThrough(stream));

/** Returns the value in the text of the element HISTORY_ID. */
export function unpack(text) {
  const bytes = Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  return transformed(bytes, new DecompressionStream("gzip")).json();
}

/**
 * Returns the document.
 *
 * @param {Map<string, string>} modules The source of ENTRY and of all that it needs, by path.
 * @param {string[]} styles
 * @param {object} content What `unpack` returns.
 */
export async function replayDocument(modules, styles, content) {
  const packed = transformed(JSON.stringify(content), new CompressionStream("gzip"));
  // A module in a data URL cannot import a relative path, so the import map names each one.
  const linked = ([path, source]) => {
    const named = (_, before, specifier, after) => before + resolve(specifier, path) + after;
    return [path, dataUrl("text/javascript", source.replace(IMPORT, named))];
  };
  const imports = Object.fromEntries([...modules].map(linked));
  const policy = [
    "default-src 'none'",
    "script-src 'unsafe-inline' data:",
    "style-src data:",
    "base-uri 'none'",
    "form-action 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ];
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policy.join("; ")}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Podwire replay</title>
<link rel="stylesheet" href="${dataUrl("text/css", styles.join("\n"))}">
<script type="importmap">${JSON.stringify({ imports })}</script>
<script type="text/plain" id="${HISTORY_ID}">${base64(new Uint8Array(await packed.arrayBuffer()))}</script>
<script type="module">import "${ENTRY}";</script>
</head>
<body><noscript>This replay requires JavaScript. Enable it in your browser.</noscript></body>
</html>
`;
}
