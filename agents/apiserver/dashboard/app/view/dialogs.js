// Dialogs for what changes the cluster.  A refusal is shown where the user acted.

import { remove, scale } from "../api/changes.js";
import { h } from "./elements.js";
import { notice, warningMark } from "./marks.js";

/**
 * Opens a dialog with a form; `act` does its work, and the dialog stays open if that throws.
 *
 * `act` returns the API server's warnings; if there are any, the dialog stays open to show them.
 * `level` is "bad" for what cannot be undone.
 */
export function openDialog({ title, content, verb, level = "", act }) {
  const refusal = h("div", { "aria-live": "assertive" });
  const submit = h("button", { type: "submit", class: `main ${level}` }, verb);
  const cancel = h("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
  const showWarnings = (warnings) => {
    refusal.replaceChildren(...warnings.map(warningMark));
    for (const field of form.querySelectorAll("input, textarea")) field.disabled = true;
    submit.remove();
    cancel.textContent = "Close";
    cancel.focus();
  };
  const form = h(
    "form",
    {
      onsubmit: async (event) => {
        event.preventDefault();
        submit.disabled = true;
        refusal.replaceChildren();
        try {
          const warnings = await act();
          if (warnings.length) showWarnings(warnings);
          else dialog.close();
        } catch (error) {
          refusal.replaceChildren(notice(error.message, "bad"));
          submit.disabled = false;
        }
      },
    },
    h("h2", { id: "dialog-title" }, title),
    content,
    refusal,
    h("footer", {}, cancel, submit),
  );
  const dialog = h(
    "dialog",
    { "aria-labelledby": "dialog-title", onclose: () => dialog.remove() },
    form,
  );
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

/** Asks whether to delete an object. */
export function askToDelete(kind, object, { consequence = "", onDone = () => {} } = {}) {
  const { namespace, name } = object;
  openDialog({
    title: `Delete ${kind.kind} ${name}?`,
    content: h("p", {}, namespace && `It is in the namespace ${namespace}. `, consequence),
    verb: "Delete",
    level: "bad",
    act: async () => {
      const { warnings } = await remove(kind, object);
      onDone();
      return warnings;
    },
  })
    .querySelector("footer button")
    .focus();
}

/** Asks for the number of pods of a workload. */
export function askForScale(kind, object) {
  const input = h("input", {
    type: "number",
    id: "replicas",
    min: 0,
    step: 1,
    required: true,
    value: object.pods.wanted,
  });
  openDialog({
    title: `Scale ${kind.kind} ${object.name}`,
    content: h("p", {}, h("label", { for: "replicas" }, "Pods"), input),
    verb: "Scale",
    act: async () => (await scale(kind, object, input.valueAsNumber)).warnings,
  });
  input.select();
}
