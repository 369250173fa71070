// Puts a session's input log into the fragment of a link, which the browser sends to no server.

export const LINK_MARK = "?session=";
// RFC 9110 recommends this length, and mail and chat programs may cut a longer link.
const MAX_LINK_CHARS = 8000;
// As in podwire.apps.browser.core.log_format.
export const MAX_LOG_BYTES = 16 * 1024 * 1024;

/** Returns the name of the lesson or playground that a log belongs to. */
export const taskOf = (log) => log.lesson ?? `playground/${log.network}`;

/** Returns the fragment that opens a lesson or a playground. */
export const fragmentOfTask = (name) => `#${encodeURIComponent(name).replaceAll("%2F", "/")}`;

/** Returns the fragment that opens a log. */
export async function fragmentOf(log) {
  const stream = new Blob([JSON.stringify(log)]).stream();
  const compressed = new Response(stream.pipeThrough(new CompressionStream("deflate")));
  const bytes = new Uint8Array(await compressed.arrayBuffer());
  const base64 = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const encoded = base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  return `${fragmentOfTask(taskOf(log))}${LINK_MARK}${encoded}`;
}

/** Returns the link to a log, or throws an Error if it would be too long. */
export async function linkOf(log) {
  const link = new URL(await fragmentOf(log), location.href).href;
  if (link.length <= MAX_LINK_CHARS) return link;
  throw new Error(
    `The link would have ${link.length} characters, and the limit is ${MAX_LINK_CHARS}. ` +
      "Use “Save file” instead.",
  );
}

/** Returns a stream that fails after so many bytes. */
function limited(maxBytes) {
  let total = 0;
  return new TransformStream({
    transform(chunk, controller) {
      total += chunk.length;
      if (total > maxBytes) controller.error(new RangeError("too large"));
      else controller.enqueue(chunk);
    },
  });
}

/** Returns the log in the text after LINK_MARK, or throws an Error for the user. */
export async function logOf(encoded) {
  let text;
  try {
    const base64 = encoded.replaceAll("-", "+").replaceAll("_", "/");
    const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
    const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate"));
    text = await new Response(stream.pipeThrough(limited(MAX_LOG_BYTES))).text();
  } catch {
    throw new Error("The link is incomplete or damaged. Copy all of it, or ask for a saved file.");
  }
  return parseLog(text);
}

/** Returns the log in a text, as far as the page needs to understand it; throws an Error. */
export function parseLog(text) {
  let log;
  try {
    log = JSON.parse(text);
  } catch {
    throw new Error("This is not a saved session, or it is incomplete.");
  }
  if (log?.format !== "podwire-session") throw new Error("This is not a saved session.");
  if (log.version !== 1) {
    throw new Error(
      `This session has format version ${log.version}, but this site reads version 1. ` +
        "Open it on the site that saved it.",
    );
  }
  const isObject = (value) => typeof value === "object" && value !== null;
  if (!Array.isArray(log.inputs) || !log.inputs.every(isObject) || !isObject(log.end)) {
    throw new Error("This session is damaged.");
  }
  return log;
}
