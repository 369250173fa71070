// Responses that go on, as pieces of text: watches and logs.

import { addressOf, brokenOff, send } from "./client.js";
import { token } from "./token.js";
import { HAS_WEBSOCKETS } from "./transport.js";

// For so long no other WebSocket is tried after the way to the server allowed none.
const WITHOUT_MS = 60_000;

let triedAgainAt = 0;

/**
 * Calls `onText` with each piece until the server ends the response.
 *
 * A browser has six HTTP connections to a server for all its windows, so this is a WebSocket where
 * the way to the server allows one.  Elsewhere the query has `brief` as well, which should make the
 * response end soon.  Throws ApiError if there is no response.
 */
export async function stream(path, { signal, brief = "", onOpen = () => {}, onText }) {
  const isTried = HAS_WEBSOCKETS && Date.now() >= triedAgainAt;
  if (isTried && (await overWebSocket(path, signal, onOpen, onText))) return;
  signal.throwIfAborted();
  const response = await send("GET", path + brief, { signal, accept: "*/*" });
  if (isTried) triedAgainAt = Date.now() + WITHOUT_MS;
  onOpen();
  if (!response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      onText(value);
    }
  } catch (error) {
    if (signal.aborted) throw error;
    throw brokenOff();
  }
}

/** Whether it was opened; resolves when it is closed. */
function overWebSocket(path, signal, onOpen, onText) {
  const address = addressOf(path);
  address.protocol = address.protocol.replace("http", "ws");
  return new Promise((resolve) => {
    let socket;
    try {
      // A page cannot set the headers of a WebSocket, and a URL may be logged.
      socket = new WebSocket(address, token() ? ["podwire", `bearer.${token()}`] : []);
    } catch {
      // The browser allows none here.
      resolve(false);
      return;
    }
    const decoder = new TextDecoder();
    let isOpen = false;
    const close = () => socket.close();
    socket.binaryType = "arraybuffer";
    socket.onopen = () => {
      isOpen = true;
      onOpen();
    };
    socket.onmessage = ({ data }) => {
      if (!signal.aborted)
        onText(typeof data === "string" ? data : decoder.decode(data, { stream: true }));
    };
    socket.onclose = () => {
      signal.removeEventListener("abort", close);
      resolve(isOpen);
    };
    signal.addEventListener("abort", close);
    if (signal.aborted) close();
  });
}

/** Returns a function that takes pieces of text and calls `onLine` with each whole line. */
export function lines(onLine) {
  let rest = "";
  return (text) => {
    const parts = (rest + text).split("\n");
    rest = parts.pop() ?? "";
    parts.forEach(onLine);
  };
}
