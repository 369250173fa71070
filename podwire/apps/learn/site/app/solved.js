// Remembers the solved lessons. Sites on one host share the storage, so a key has the site's path.

const keyOf = (name) => `podwire-solved:${new URL(".", location.href).pathname}${name}`;
const sinceLoading = new Set();

export function isSolved(name) {
  try {
    return sinceLoading.has(name) || localStorage.getItem(keyOf(name)) !== null;
  } catch {
    return false;
  }
}

export function markSolved(name) {
  sinceLoading.add(name);
  try {
    localStorage.setItem(keyOf(name), new Date().toISOString());
  } catch {
    // The browser blocks storage, so the mark lasts until the page is reloaded.
  }
}
