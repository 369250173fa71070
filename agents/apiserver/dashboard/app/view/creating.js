// The dialog that creates objects from a file.

import { create } from "../api/changes.js";
import { draft, keepDraft } from "../api/draft.js";
import { ALL } from "../api/kinds.js";
import { objectsOf } from "../api/manifests.js";
import { DEFAULT_NAMESPACE } from "../model/route.js";
import { openDialog } from "./dialogs.js";
import { h } from "./elements.js";
import { chosenNamespace } from "./links.js";
import { warningMark } from "./marks.js";

/** Asks for a file or text, and creates its objects one after the other. */
export function askToCreate() {
  const chosen = chosenNamespace();
  const namespace = chosen === ALL ? DEFAULT_NAMESPACE : chosen;
  const text = h("textarea", {
    id: "manifest",
    rows: 16,
    spellcheck: "false",
    autocapitalize: "off",
    required: true,
    autofocus: true,
    placeholder: "apiVersion: …",
    oninput: () => keepDraft(text.value),
  });
  text.value = draft();
  // The text of the last file, which the user has elsewhere and therefore cannot lose.
  let loaded = "";
  const read = async (file) => {
    if (!file || text.disabled) return;
    const isTyped = text.value.trim() && text.value !== loaded;
    if (isTyped && !confirm(`Replace the text with ${file.name}?`)) return;
    text.value = await file.text();
    loaded = text.value;
    keepDraft(loaded);
  };
  const file = h("input", {
    type: "file",
    id: "file",
    accept: ".yaml,.yml,.json,application/yaml,application/json",
    onchange: () => read(file.files[0]),
  });
  const results = h("ul", { class: "results", "aria-live": "polite" });
  // What this dialog has created already is not created again when the rest is tried once more.
  const done = new Map();
  const dialog = openDialog({
    title: "Create from a file",
    content: [
      h("p", {}, h("label", { for: "file" }, "File"), file),
      h("label", { for: "manifest" }, "YAML or JSON"),
      text,
      h(
        "p",
        { class: "soft" },
        `Objects without a namespace are created in ${namespace}. `,
        "This tab keeps the text until you create its objects or delete it.",
      ),
      results,
    ],
    verb: "Create",
    act: async () => {
      results.replaceChildren();
      const manifest = text.value;
      const { warnings, failures } = await createAll(manifest, namespace, done, (object) =>
        results.append(h("li", {}, `${object.kind} ${object.metadata.name} created`)),
      );
      if (failures.length) {
        results.append(...warnings.map((each) => h("li", {}, warningMark(each))));
        throw new Error(failures.join("\n"));
      }
      // The user may have typed on meanwhile.
      if (draft() === manifest) keepDraft("");
      return warnings;
    },
  });
  dialog.classList.add("wide");
  dialog.addEventListener("dragover", (event) => event.preventDefault());
  dialog.addEventListener("drop", (event) => {
    event.preventDefault();
    read(event.dataTransfer.files[0]);
  });
}

/**
 * Creates a manifest's objects, and like kubectl goes on after one that fails.
 *
 * `done` has the results of earlier attempts by the object's text, and gets those of this one.
 */
async function createAll(manifest, namespace, done, onCreated) {
  const objects = objectsOf(manifest);
  if (!objects.length) throw new Error("The manifest contains no objects.");
  const earlier = new Map(done);
  const [warnings, failures] = [new Set(), new Set()];
  for (const object of objects) {
    const title = `${object.kind} ${object.name}`.trim();
    try {
      const result = earlier.get(object.text) ?? (await create(object, namespace));
      done.set(object.text, result);
      onCreated(result.object);
      for (const warning of result.warnings) warnings.add(`${title}: ${warning}`);
    } catch (error) {
      failures.add(`${title}: ${error.message}`);
    }
  }
  return { warnings: [...warnings], failures: [...failures] };
}
