// The manifest that the user has typed and not yet created.
//
// It outlives its dialog, the pages and a reload.  A manifest may hold a Secret, so it is kept in
// the storage of this tab only; that ends with the tab, so the browser asks before it leaves.

const KEY = "podwire-manifest";

let current = "";

const askBeforeLeaving = (event) => event.preventDefault();

function stored() {
  try {
    return sessionStorage.getItem(KEY) ?? "";
  } catch {
    return "";
  }
}

/** The text, or "". */
export const draft = () => current;

/** Replaces the text; "" forgets it. */
export function keepDraft(text) {
  current = text;
  if (text.trim()) addEventListener("beforeunload", askBeforeLeaving);
  else removeEventListener("beforeunload", askBeforeLeaving);
  try {
    // If the new text is too large, a reload must not bring back an earlier one.
    sessionStorage.removeItem(KEY);
    if (text) sessionStorage.setItem(KEY, text);
  } catch {
    // The storage is blocked or full, so the text lasts until the user agrees to leave.
  }
}

keepDraft(stored());
