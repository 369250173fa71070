// Requests to the Kubernetes API, with the credentials of whoever serves this page.

import { forgetToken, keepToken, token } from "./token.js";
import { transmit } from "./transport.js";

// This file is at ui/api/ of the API's root, below whatever prefix a proxy has.
const ROOT = new URL("../../", import.meta.url);
const PING = "livez/ping";
const UNAUTHORIZED = 401;

/** @type {(() => void) | null} */
let onRejected = null;

/** A refusal, in the API's words; `isAway` if the API server did not answer at all. */
export class ApiError extends Error {
  constructor(code, message, isAway = false) {
    super(message);
    this.code = code;
    this.isAway = isAway;
  }
}

/** What ends a response that had begun. */
export const brokenOff = () => new ApiError(0, "The connection to the API server was lost.", true);

/** The whole address of a path. */
export const addressOf = (path) => new URL(path, ROOT);

/** The error that a response means: a Status, or the text of a proxy that reached no server. */
async function errorOf(response) {
  const text = (await response.text()).trim();
  try {
    return new ApiError(response.status, JSON.parse(text).message || text);
  } catch {
    return new ApiError(response.status, text || `HTTP ${response.status}`, response.status >= 500);
  }
}

/**
 * The response to a request; throws ApiError.
 *
 * @param {string} method
 * @param {string} path
 * @param {{body?: string, type?: string, signal?: AbortSignal, accept?: string}} [options]
 */
export async function send(method, path, { body, type, signal, accept = "application/json" } = {}) {
  const headers = { Accept: accept };
  if (type) headers["Content-Type"] = type;
  if (token()) headers.Authorization = `Bearer ${token()}`;
  let response;
  try {
    response = await transmit(addressOf(path), { method, headers, body, signal });
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError(0, "No connection to the API server.", true);
  }
  if (response.status === UNAUTHORIZED && path !== PING) checkToken();
  if (!response.ok) throw await errorOf(response);
  return response;
}

/** The object that a request returns; throws ApiError. */
export async function request(method, path, options) {
  return objectOf(await send(method, path, options));
}

/** The object that a change returns, and the server's warnings about it; throws ApiError. */
export async function write(method, path, options) {
  const response = await send(method, path, options);
  return { object: await objectOf(response), warnings: warningsOf(response) };
}

async function objectOf(response) {
  try {
    return await response.json();
  } catch {
    throw brokenOff();
  }
}

/** The texts of the headers `Warning: 299 - "text"`. */
function warningsOf(response) {
  // A browser joins the headers with commas, and takes each byte of their UTF-8 for a character.
  const joined = response.headers.get("Warning") ?? "";
  const text = new TextDecoder().decode(Uint8Array.from(joined, (each) => each.charCodeAt(0)));
  const found = text.matchAll(/299 \S+ "((?:[^"\\]|\\.)*)"/g);
  return [...found].map(([, quoted]) => quoted.replace(/\\(.)/g, "$1"));
}

/** Whether the server rejects this page's token, or its lack of one. */
async function isRejected() {
  try {
    await send("GET", PING, { accept: "*/*" });
    return false;
  } catch (error) {
    return error instanceof ApiError && error.code === UNAUTHORIZED;
  }
}

/** Calls `listener` once, when the server no longer accepts this page's token. */
export function watchToken(listener) {
  onRejected = listener;
}

/** Examines a refusal, which may also be the API server's, behind `podwire ui`. */
async function checkToken() {
  if (!onRejected || !token() || !(await isRejected())) return;
  onRejected?.();
  onRejected = null;
}

/** Whether the server accepts this page's token, or needs none; true if it does not respond. */
export async function isAdmitted() {
  if (await isRejected()) {
    if (!token()) return false;
    // It may be left from an earlier cluster on this port.
    forgetToken();
    return isAdmitted();
  }
  keepToken();
  return true;
}
