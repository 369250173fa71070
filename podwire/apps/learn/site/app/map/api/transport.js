// Replaces the dashboard's transport: requests for the cluster become messages to its worker.

export const HAS_WEBSOCKETS = false;

const ROUTES = new URL("../../podwire/", import.meta.url).href;
const { cluster } = /** @type {any} */ (frameElement) ?? {};

/** @type {(url: URL, options: RequestInit) => Promise<Response>} */
export function transmit(url, options) {
  // Saving a replay reads the map's own files.
  if (!url.href.startsWith(ROUTES)) return fetch(url, { signal: options.signal });
  const { method, body = "", signal } = options;
  const path = `/podwire/${url.href.slice(ROUTES.length)}`;
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const { readable, writable } = new TextEncoderStream();
    const writer = writable.getWriter();
    // Writing fails only after the reader has stopped.
    const ignore = () => {};
    const cancel = cluster.request({ method, path, body }, ({ type, status, data }) => {
      if (type === "response") resolve(new Response(readable, { status }));
      else if (type === "end") {
        signal?.removeEventListener("abort", abort);
        reject(new Error("The cluster did not respond."));
        writer.close().catch(ignore);
      } else writer.write(data).catch(ignore);
    });
    const abort = () => {
      cancel();
      reject(signal?.reason);
      writer.abort(signal?.reason).catch(ignore);
    };
    signal?.addEventListener("abort", abort);
  });
}
