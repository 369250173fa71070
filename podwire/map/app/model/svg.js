// The part of SVG that the map may use: shapes and text, but no scripts, styles or other documents.

const words = (text) => new Set(text.trim().split(/\s+/));

const TAGS = words(`
  svg g defs title desc path line polyline polygon rect circle ellipse text tspan textPath
  marker pattern clipPath symbol use linearGradient stop`);

const ATTRIBUTES = words(`
  id class role tabindex viewBox preserveAspectRatio transform x y x1 y1 x2 y2 cx cy r rx ry dx dy
  width height d points pathLength fill fill-opacity fill-rule opacity stroke stroke-width
  stroke-opacity stroke-dasharray stroke-dashoffset stroke-linecap stroke-linejoin vector-effect
  font-size font-weight text-anchor dominant-baseline textLength lengthAdjust startOffset
  marker-start marker-mid marker-end markerWidth markerHeight markerUnits refX refY orient
  patternUnits patternTransform clip-path offset pointer-events`);

const isAllowed = ([name, value]) =>
  ATTRIBUTES.has(name) ||
  /^(aria|data)-[a-z-]+$/.test(name) ||
  (name === "href" && value.startsWith("#"));

/**
 * Returns the tree without the elements and attributes that are not listed above.
 *
 * @param {import("../view/patch.js").Tree} element
 * @returns {import("../view/patch.js").Tree | null}
 */
export function safeSvg([tag, attributes, children]) {
  if (!TAGS.has(tag)) return null;
  return [
    tag,
    Object.fromEntries(Object.entries(attributes).filter(isAllowed)),
    children
      .map((child) => (typeof child === "string" ? child : safeSvg(child)))
      .filter((child) => child !== null),
  ];
}
