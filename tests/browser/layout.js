// Evaluates to a description of everything on the page that overlaps, overflows or is cut off.

(() => {
  /** The boxes of neighbouring lines may touch by this many pixels. */
  const SLACK = 2;
  const faults = [];
  const name = (node) => (node.data ?? `<${node.localName} ${node.id || node.className}>`);
  const shown = (selector) =>
    [...document.querySelectorAll(selector)].filter((node) => node.checkVisibility());
  const common = (a, b) => ({
    left: Math.max(a.left, b.left), right: Math.min(a.right, b.right),
    top: Math.max(a.top, b.top), bottom: Math.min(a.bottom, b.bottom),
  });
  const hasArea = (box) => box.right - box.left > SLACK && box.bottom - box.top > SLACK;

  function findOverlaps(parts) {
    parts.forEach((a, at) => parts.slice(at + 1).forEach((b) => {
      const nested = a.node.contains(b.node) || b.node.contains(a.node);
      if (!nested && hasArea(common(a.box, b.box))) {
        faults.push(`${name(a.node)} overlaps ${name(b.node)}`);
      }
    }));
  }

  /** The visible part of a line. Only an ellipsis or a scroll bar may hide the rest. */
  function clipped(text, line) {
    let box = line;
    for (let at = text.parentElement; at !== document.body; at = at.parentElement) {
      const { overflowX, textOverflow } = getComputedStyle(at);
      if (overflowX !== "visible" && hasArea(box)) {
        const rest = common(box, at.getBoundingClientRect());
        const lost = ["left", "right", "top", "bottom"]
          .some((side) => Math.abs(rest[side] - box[side]) > SLACK);
        if (lost && overflowX !== "auto" && textOverflow !== "ellipsis") {
          faults.push(`${name(at)} cuts off ${name(text)}`);
        }
        box = rest;
      }
    }
    return box;
  }

  const lines = [];
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  for (let node = texts.nextNode(); node; node = texts.nextNode()) {
    const parent = node.parentElement;
    const folded = parent.closest("details:not([open]) > :not(summary)");
    if (node.data.trim() && parent.checkVisibility() && !folded && !parent.closest(".unseen")) {
      const range = new Range();
      range.selectNode(node);
      [...range.getClientRects()].forEach((line) => lines.push({ node, box: clipped(node, line) }));
    }
  }
  const boxes = (selector) =>
    shown(selector).map((node) => ({ node, box: node.getBoundingClientRect() }));
  findOverlaps(lines);
  findOverlaps(boxes(".top > *, .notice, .card, .bar > *, footer"));
  for (const node of [document.documentElement, ...shown(".scroller, .inside")]) {
    if (node.scrollWidth > node.clientWidth) {
      faults.push(`${name(node)} scrolls sideways`);
    }
  }
  return faults;
})();
