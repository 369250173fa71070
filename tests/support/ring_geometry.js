// Returns the violations of the legibility rules in the Protocol view, as the browser has laid it out.
() => {
  const all = (selector) => [...document.querySelectorAll(selector)];
  const box = (element) => element.getBoundingClientRect();
  const overlap = (a, b) =>
    a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
  const contains = (a, b) =>
    a.left <= b.left && b.right <= a.right && a.top <= b.top && b.bottom <= a.bottom;
  const found = [];
  const area = box(document.querySelector(".ring-area"));
  const origin = box(document.querySelector(".ring-area svg"));
  const nodes = all(".ring-area .member").map((element) => {
    const { x, y, width } = box(element.querySelector(".body"));
    const r = width / 2;
    return { element, name: element.dataset.key, x: x + r, y: y + r, r };
  });
  const distanceTo = ({ x, y }, { left, right, top, bottom }) =>
    Math.hypot(Math.max(left - x, 0, x - right), Math.max(top - y, 0, y - bottom));

  for (const node of nodes) {
    const { element, name, x, y, r } = node;
    if (!contains(area, box(element))) found.push(`${name} is clipped`);
    if (box(element.querySelector("text")).width > 2 * r) found.push(`${name} is too narrow`);
    if (nodes.some((other) => other !== node && Math.hypot(other.x - x, other.y - y) < 2 * r))
      found.push(`${name} overlaps another node`);
  }
  const measured = (element) => ({
    text: element.textContent,
    frame: box(element.querySelector("rect")),
    lines: [...element.querySelectorAll("text")].map(box),
  });
  const labels = all(".ring-area .tag-box").map(measured);
  // The limit is the sum of MAX_LABELS in model/protocol/focus.js.
  if (labels.length > 9) found.push(`too many labels: ${labels.map(({ text }) => text)}`);
  labels.push(...all(".ring-note").map(measured));
  for (const [index, { text, frame, lines }] of labels.entries()) {
    if (!contains(area, frame) || !lines.every((line) => contains(frame, line)))
      found.push(`"${text}" is clipped`);
    for (const other of labels.slice(0, index))
      if (overlap(frame, other.frame)) found.push(`"${text}" overlaps "${other.text}"`);
    for (const node of nodes)
      if (distanceTo(node, frame) < node.r) found.push(`"${text}" covers ${node.name}`);
  }
  // A joint continues a detour under its relay.
  for (const path of all(".ring-area .stroke:not(.joint, .halo)")) {
    const numbers = path.getAttribute("d").match(/-?[\d.]+/g).map(Number);
    for (let at = 0; at + 3 < numbers.length; at += 2) {
      const [x, y, toX, toY] = numbers.slice(at, at + 4);
      const [right, down] = [toX - x, toY - y];
      for (const node of nodes) {
        const [nodeX, nodeY] = [node.x - origin.x - x, node.y - origin.y - y];
        const along = (nodeX * right + nodeY * down) / (right ** 2 + down ** 2 || 1);
        const share = Math.max(0, Math.min(1, along));
        if (Math.hypot(nodeX - share * right, nodeY - share * down) < node.r)
          found.push(`a line crosses ${node.name}`);
      }
    }
  }
  for (const element of all(":is(.protocol, .timeline, .narration) *")) {
    const hasText = [...element.childNodes].some((child) => child.data?.trim());
    if (hasText && parseFloat(getComputedStyle(element).fontSize) < 12)
      found.push(`"${element.textContent}" is smaller than 12 px`);
  }
  for (const element of all("html, .ring-area, .ring-summary li, .caption, .words, .timeline"))
    if (element.scrollHeight > element.clientHeight || element.scrollWidth > element.clientWidth)
      found.push(`"${element.textContent.slice(0, 200)}" does not fit`);
  return found;
};
