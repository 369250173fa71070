// What a click on a line of the picture or the ring selects for a capture.

import { linkKey } from "../../model/map.js";

const LINES = "[data-layer=wire], [data-layer=tunnels], [data-layer=control]";
const NODES = '.machine.node, [data-key^="group/"]';

/**
 * Returns the key of a line's link or machine, or "" for the background. A line or label that all
 * nodes share, such as the tunnel, stands for the nearest one.
 *
 * @param {{target: any, clientX: number, clientY: number}} click
 */
export function keyOfLine({ target, clientX, clientY }) {
  const { ends, hops } = target.closest("[data-ends], [data-hops]")?.dataset ?? {};
  if (ends || hops) {
    const [one, other] = (ends || hops).split(" ").map((name) => `machine/${name}`);
    return other ? linkKey(one, other) : one;
  }
  if (!target.closest(LINES)) return "";
  const distance = (card) => {
    const { x, y, width, height } = card.getBoundingClientRect();
    return Math.hypot(x + width / 2 - clientX, y + height / 2 - clientY);
  };
  const cards = [...target.closest(".scene").querySelectorAll(NODES)];
  return cards.sort((one, other) => distance(one) - distance(other))[0]?.dataset.key ?? "";
}
