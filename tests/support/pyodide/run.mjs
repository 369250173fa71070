// node run.mjs SITE SCRIPT ARGUMENT...: runs a Python script in the runtime of an exported site.

import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const [site, script, ...args] = process.argv.slice(2);
const directory = mkdtempSync(join(tmpdir(), "podwire-node-"));
let pyodide;
try {
  cpSync(join(site, "runtime"), directory, { recursive: true });
  writeFileSync(join(directory, "package.json"), '{"type": "module"}');
  const python = await import(pathToFileURL(join(directory, "python.js")));
  const manifest = JSON.parse(readFileSync(join(directory, "manifest.json")));
  const archive = new Blob([readFileSync(join(directory, manifest.archive))]);
  const files = await python.unpack(archive.stream());
  for (const name of python.PYODIDE_FILES) writeFileSync(join(directory, name), files.get(name));
  pyodide = await python.startPython(files, manifest, directory);
  pyodide.pyimport("sys").argv = pyodide.toPy([script, ...args]);
  pyodide.runPython(readFileSync(script, "utf8"), { filename: script });
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
} finally {
  rmSync(directory, { recursive: true });
}
