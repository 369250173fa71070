// node compile.mjs PYODIDE FILE: replaces the sources in FILE by their bytecode; see bytecode.py.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const COMPILE = `
import importlib.util, marshal, pathlib

# The flags of a .pyc file that is not compared with a source, and the unused hash.
header = importlib.util.MAGIC_NUMBER + (1).to_bytes(4, "little") + bytes(8)
file = pathlib.Path("/modules")
compiled = {}
for key, (name, source) in marshal.loads(file.read_bytes()).items():
    # Level 2 omits docstrings, but also assertions.  dnspython's error messages are docstrings.
    is_needed = name.startswith(("dns/", "pyodide/", "_pyodide/")) or b" assert " in source
    code = compile(source, name, "exec", dont_inherit=True, optimize=0 if is_needed else 2)
    compiled[key] = header + marshal.dumps(code)
file.write_bytes(marshal.dumps(compiled, 4))
`;

const [directory, file] = process.argv.slice(2);
try {
  const { loadPyodide } = await import(pathToFileURL(join(directory, "pyodide.mjs")));
  // Without the columns of instructions, the download is a tenth smaller.
  const env = { PYTHONHASHSEED: "0", PYTHONNODEBUGRANGES: "1" };
  const pyodide = await loadPyodide({ indexURL: directory, env });
  pyodide.FS.writeFile("/modules", readFileSync(file));
  pyodide.runPython(COMPILE);
  writeFileSync(file, pyodide.FS.readFile("/modules"));
} catch (error) {
  console.error(error.message);
  process.exitCode = 1;
}
