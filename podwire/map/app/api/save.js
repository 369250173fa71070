// Saves a history as a file that needs no server.

import { ENTRY, importsOf, replayDocument } from "../model/replay-file.js";
import { send } from "./client.js";

// The browser reads a download's URL some time after the click.
const KEEP_URL_MS = 60_000;

const read = async (path) => (await send("GET", path, { accept: "*/*" })).text();

async function readApplication() {
  const modules = new Map();
  const add = async (path) => {
    if (modules.has(path)) return;
    modules.set(path, "");
    modules.set(path, await read(new URL(`../${path}`, import.meta.url)));
    await Promise.all(importsOf(path, modules.get(path)).map(add));
  };
  await add(ENTRY);
  const styles = await Promise.all(
    [...document.styleSheets].flatMap(({ href }) => (href ? read(href) : [])),
  );
  return { modules, styles };
}

/** @type {ReturnType<typeof readApplication> | null} */
let application = null;

/** Reads the page's own files once, so that a history can be saved after the server has stopped. */
export function prepareSaving() {
  application ??= readApplication().catch((error) => {
    application = null;
    throw error;
  });
  return application;
}

/**
 * Downloads a replay; throws ApiError if the page's files cannot be read.
 *
 * @param {string} name
 * @param {{history: object, time: number, query: Record<string, string>}} content The replay opens
 *   at `time`.
 */
export async function save(name, content) {
  const { modules, styles } = await prepareSaving();
  const html = await replayDocument(modules, styles, content);
  download(name, new Blob([html], { type: "text/html" }));
}

/**
 * @param {string} name
 * @param {Blob} content
 */
export function download(name, content) {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_URL_MS);
}
