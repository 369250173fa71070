// Starts Python with Podwire from the archive that bundle.py writes, in a worker or under Node.js.

import { startJq } from "./jq.js";
import createPyodideModule from "./pyodide.asm.js";
import { loadPyodide } from "./pyodide.js";
import { RE2JS } from "./re2js.js";

// The files of the archive that Pyodide loads by itself, from its `indexURL`.
export const PYODIDE_FILES = ["pyodide.asm.wasm", "python_stdlib.zip"];
const JQ_BINARY = "jq.wasm";
const NEWLINE = 10;

/** Returns the files of a compressed archive, by path. */
export async function unpack(stream) {
  const plain = new Response(stream.pipeThrough(new DecompressionStream("gzip")));
  const bytes = new Uint8Array(await plain.arrayBuffer());
  let offset = bytes.indexOf(NEWLINE) + 1;
  const files = new Map();
  for (const [path, size] of JSON.parse(new TextDecoder().decode(bytes.subarray(0, offset)))) {
    // A copy, so that the archive and the interpreter's binary can be freed.
    files.set(path, bytes.slice(offset, offset + size));
    offset += size;
  }
  return files;
}

/** Returns the timer of replacements/signal.py. Python polls its interrupt buffer for signals. */
function intervalTimer(pyodide) {
  const now = () => performance.now() / 1000;
  return {
    set(signal, delay, interval) {
      let due = now() + delay;
      const buffer = {
        get 0() {
          if (now() < due) return 0;
          due = interval ? now() + interval : Infinity;
          return signal;
        },
        // Python clears each signal that it has read.
        set 0(_) {},
      };
      pyodide.setInterruptBuffer(delay ? buffer : undefined);
    },
  };
}

/** Returns Pyodide, ready to import Podwire. The caller serves PYODIDE_FILES at `indexURL`. */
export async function startPython(files, manifest, indexURL) {
  const pyodide = await loadPyodide({
    indexURL,
    createPyodideModule,
    lockFileContents: manifest.lock,
    // Otherwise it would be a public server.
    packageBaseUrl: indexURL,
    enableRunUntilComplete: false,
    env: { PYTHONHASHSEED: "0" },
    async fsInit(FS, { sitePackages }) {
      const directories = new Set();
      for (const [path, data] of files) {
        if (PYODIDE_FILES.includes(path) || path === JQ_BINARY) continue;
        const target = `${sitePackages}/${path}`;
        const directory = target.slice(0, target.lastIndexOf("/"));
        if (!directories.has(directory)) FS.mkdirTree(directory);
        directories.add(directory);
        FS.writeFile(target, data, { canOwn: true });
      }
    },
  });
  pyodide.registerJsModule("jq_wasm", { run: await startJq(files.get(JQ_BINARY)) });
  pyodide.registerJsModule("re2js", { RE2JS });
  pyodide.registerJsModule("interval_timer", intervalTimer(pyodide));
  pyodide.pyimport("podwire.apps.browser.boot").boot();
  return pyodide;
}
