// How long ago something was, as kubectl writes it, but with one unit.

/** @type {[unit: string, seconds: number, least: number][]} */
const UNITS = [
  ["d", 86_400, 2],
  ["h", 3600, 3],
  ["m", 60, 3],
  ["s", 1, 0],
];

/** The age of a time such as `2025-01-31T12:00:00Z`; "" for none or an invalid one. */
export function age(time, now) {
  if (!time) return "";
  const seconds = Math.max(0, Math.floor((now - Date.parse(time)) / 1000));
  const found = UNITS.find(([, unitLength, least]) => seconds >= unitLength * least);
  if (!found) return "";
  const [unit, length] = found;
  return `${Math.floor(seconds / length)}${unit}`;
}
