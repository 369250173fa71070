// How requests reach the cluster. `podwire learn export` replaces this file.

/** Whether a stream may try a WebSocket. */
export const HAS_WEBSOCKETS = true;

/** @type {(url: URL, options: RequestInit) => Promise<Response>} */
export const transmit = (url, options) => fetch(url, options);
