// The token of `podwire ui`; under `kubectl proxy` there is none.
//
// It is kept in the origin's storage, which other ports cannot read; they would receive a cookie.

const KEY = "podwire-token";

/** Moves the token from the URL to the storage, and returns it. */
function takeFromUrl() {
  const url = new URL(location.href);
  const given = url.searchParams.get("token");
  if (given === null) return "";
  url.searchParams.delete("token");
  history.replaceState(null, "", url);
  // Anything else would not be a valid header or subprotocol.
  return /^\w+$/.test(given) ? given : "";
}

function stored() {
  try {
    return localStorage.getItem(KEY) ?? "";
  } catch {
    return "";
  }
}

let current = takeFromUrl() || stored();

/** The token, or "". */
export const token = () => current;

/** Keeps the token, which the server has accepted, for reloads and for other tabs. */
export function keepToken() {
  try {
    if (current) localStorage.setItem(KEY, current);
  } catch {
    // The browser blocks storage, so the token lasts until the page is reloaded.
  }
}

/** Forgets the token, which the server has rejected. */
export function forgetToken() {
  if (current && stored() === current) localStorage.removeItem(KEY);
  current = "";
}
