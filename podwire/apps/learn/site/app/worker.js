// Runs the cluster: loads Python, and connects the page to podwire.apps.browser.session.

const RUNTIME = new URL("runtime/", import.meta.url);
// The page sends little before it is ready, except for keys that are held down.
const MAX_WAITING_MESSAGES = 1000;
const PROGRESS_STEP_BYTES = 256 * 1024;

const waiting = [];
let session = null;
let hasFailed = false;
let timer = 0;
// Browsers delay nested timers by 4 ms, and a message has no such delay.
const immediate = new MessageChannel();
let isAdvanceQueued = false;

function fail(error) {
  if (hasFailed) return;
  hasFailed = true;
  console.error(error);
  // A Python error's message is its whole traceback.
  const text = String(error?.message ?? error).trim();
  postMessage({ type: "failed", text: text.slice(text.lastIndexOf("\n") + 1) });
}

async function download(name, options) {
  const url = new URL(name, RUNTIME);
  const response = await fetch(url, options).catch((error) => {
    throw new Error(`Cannot load ${url}: ${error.message}`);
  });
  if (!response.ok) throw new Error(`Cannot load ${url}: HTTP status ${response.status}`);
  return response;
}

/** Returns a stream that passes bytes on and reports their number to the page. */
function progress(total) {
  let done = 0;
  let reported = 0;
  const report = () => postMessage({ type: "progress", text: "Downloading", done, total });
  report();
  return new TransformStream({
    transform(chunk, controller) {
      done += chunk.length;
      if (done - reported >= PROGRESS_STEP_BYTES || done === total) {
        reported = done;
        report();
      }
      controller.enqueue(chunk);
    },
  });
}

/** Returns `start()`'s result. Pyodide has no option to take its files from memory. */
async function serving(files, start) {
  const original = self.fetch;
  const headers = { "Content-Type": "application/wasm" };
  self.fetch = async (url) => new Response(files.get(String(url).split("/").pop()), { headers });
  try {
    return await start();
  } finally {
    self.fetch = original;
  }
}

async function loadSession() {
  if (typeof WebAssembly === "undefined" || typeof DecompressionStream === "undefined") {
    throw new Error("This browser lacks WebAssembly or DecompressionStream; use a current one.");
  }
  const manifest = await (await download("manifest.json", { cache: "no-cache" })).json();
  const [{ startPython, unpack }, archive] = await Promise.all([
    import(new URL("python.js", RUNTIME)),
    download(manifest.archive),
  ]);
  const files = await unpack(archive.body.pipeThrough(progress(manifest.bytes))).catch(() => {
    throw new Error(`Cannot load ${archive.url}: the file is incomplete or damaged`);
  });
  postMessage({ type: "progress", text: "Starting Python" });
  // Pyodide only logs an interpreter that the browser rejects, and then waits forever.
  if (!WebAssembly.validate(files.get("pyodide.asm.wasm"))) {
    throw new Error("This browser cannot run Python's WebAssembly; use a current one.");
  }
  const pyodide = await serving(files, () => startPython(files, manifest, RUNTIME.href));
  const Session = pyodide.pyimport("podwire.apps.browser.boot").import_session();
  return Session((text) => postMessage(JSON.parse(text)));
}

/** Runs one slice. Messages of the page are handled between slices. */
function advance() {
  isAdvanceQueued = false;
  if (hasFailed) return;
  while (waiting.length) session.receive(JSON.stringify(waiting.shift()));
  const delay = session.advance(performance.now() / 1000);
  if (delay > 0) timer = setTimeout(queueAdvance, Math.ceil(delay * 1000));
  else queueAdvance();
}

function queueAdvance() {
  clearTimeout(timer);
  if (session && !isAdvanceQueued) {
    isAdvanceQueued = true;
    immediate.port2.postMessage(null);
  }
}

immediate.port1.onmessage = advance;
self.addEventListener("message", ({ data }) => {
  if (hasFailed) return;
  if (waiting.push(data) > MAX_WAITING_MESSAGES) fail(new Error("The cluster does not respond."));
  queueAdvance();
});
self.addEventListener("error", (event) => {
  event.preventDefault();
  fail(event.error ?? event.message);
});
self.addEventListener("unhandledrejection", (event) => fail(event.reason));

loadSession().then((loaded) => {
  session = loaded;
  queueAdvance();
}, fail);
