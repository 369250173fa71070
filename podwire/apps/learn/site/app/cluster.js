// The worker that runs the cluster, and the messages to and from it.

function createWorker() {
  // Unlike a worker from a file, this one is bound by the page's Content-Security-Policy.
  const source = `import ${JSON.stringify(new URL("worker.js", import.meta.url))};`;
  const url = URL.createObjectURL(new Blob([source], { type: "text/javascript" }));
  return new Worker(url, { type: "module" });
}

export class Cluster {
  /** @type {Worker | null} */
  #worker = null;
  #isReady = false;
  /** @type {Map<number, (message: any) => void>} The receiver of each open request. */
  #requests = new Map();
  #lastId = 0;
  #handlers;

  /** @param {Record<string, (message: any) => void>} handlers By the type of the message. */
  constructor(handlers) {
    this.#handlers = handlers;
  }

  /** Replaces the cluster. A worker that is still starting one may be stuck, so it is replaced. */
  start(what) {
    if (!this.#isReady) this.#worker?.terminate();
    if (!this.#isReady || !this.#worker) {
      this.#worker = createWorker();
      this.#worker.onmessage = ({ data }) => this.#receive(data);
      this.#worker.onerror = ({ message }) =>
        this.#receive({ type: "failed", text: message || "Cannot load worker.js or its imports." });
    }
    this.#isReady = false;
    this.#requests.clear();
    this.#worker.postMessage({ type: "start", edits: true, ...what });
  }

  /** Sends a message, if a cluster is running. */
  send(type, fields = {}) {
    if (this.#isReady) this.#worker?.postMessage({ type, ...fields });
  }

  /**
   * Sends a request of the map, and calls `receive` with its response, chunks and end.
   *
   * @returns {() => void} Cancels the request.
   */
  request(fields, receive) {
    const id = ++this.#lastId;
    this.#requests.set(id, receive);
    this.send("request", { id, ...fields });
    return () => this.#requests.delete(id) && this.send("cancel", { id });
  }

  #receive(message) {
    const { type, id } = message;
    if (type === "failed") this.#worker?.terminate();
    if (type === "ready" || type === "failed") this.#isReady = type === "ready";
    // Until the new cluster is ready, anything else is from the previous one.
    else if (!this.#isReady && type !== "progress") return;
    (this.#requests.get(id) ?? this.#handlers[type])?.(message);
    if (type === "end") this.#requests.delete(id);
  }
}
