// DOM helpers. Strings always become text nodes, so member data is never parsed as markup.

const SVG = "http://www.w3.org/2000/svg";

/** An element with attributes and children. Strings become text; null is left out. */
export function el(tag, attributes = {}, ...children) {
  return filled(document.createElement(tag), attributes, children);
}

/** Like `el`, for SVG. */
export function svg(tag, attributes = {}, ...children) {
  return filled(document.createElementNS(SVG, tag), attributes, children);
}

/** The children that show `text`, with the commands in backticks as code. */
export function withCode(text) {
  return text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? el("code", {}, part) : part));
}

export function byId(id) {
  return document.getElementById(id);
}

/** Sets the text of `node` if it has changed. */
export function setText(node, text) {
  if (node.textContent !== text) {
    node.textContent = text;
  }
}

/**
 * Makes the children of `parent` equal to `children`, changing as little as possible, so that the
 * focus and a text selection survive. Elements are matched by `data-key`, or else by position.
 * Event listeners are not transferred, and a `details` element stays as the user has left it.
 */
export function patch(parent, children) {
  const focused = document.activeElement;
  reconcile(parent, children.filter(Boolean));
  // Moving an element drops the focus.
  if (document.activeElement !== focused && parent.contains(focused)) {
    focused.focus({ preventScroll: true });
  }
}

function reconcile(parent, children) {
  const key = (node, at) => `${node.nodeName} ${node.dataset?.key ?? `#${at}`}`;
  const old = new Map([...parent.childNodes].map((node, at) => [key(node, at), node]));
  const nodes = children.map((node, at) => {
    const kept = old.get(key(node, at));
    old.delete(key(node, at));
    return kept ? updated(kept, node) : node;
  });
  const wanted = new Set(nodes);
  [...parent.childNodes].filter((node) => !wanted.has(node)).forEach((node) => node.remove());
  nodes.forEach((node, at) => {
    if (parent.childNodes[at] !== node) {
      parent.insertBefore(node, parent.childNodes[at] ?? null);
    }
  });
}

function updated(node, model) {
  if (node.nodeName === "DETAILS") {
    model.open = node.open;
  }
  if (node.isEqualNode(model)) {
    return node;
  }
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = model.data;
    return node;
  }
  node.getAttributeNames().filter((name) => !model.hasAttribute(name))
    .forEach((name) => node.removeAttribute(name));
  [...model.attributes].forEach(({ name, value }) => setAttribute(node, name, value));
  reconcile(node, [...model.childNodes]);
  return node;
}

/** Sets an attribute of `node` if it has changed. */
export function setAttribute(node, name, value) {
  if (node.getAttribute(name) === value) {
    return;
  }
  if (name === "style") {
    // The content security policy forbids the attribute, but not the property.
    node.style.cssText = value;
  } else {
    node.setAttribute(name, value);
  }
}

/** Copies `text` to the clipboard. Returns false if the browser refuses. */
export async function copy(text) {
  if (navigator.clipboard) {
    return navigator.clipboard.writeText(text).then(() => true, () => false);
  }
  // The Clipboard API is unavailable over plain HTTP.
  const field = el("textarea", { class: "unseen" });
  field.value = text;
  document.body.append(field);
  field.select();
  const done = document.execCommand("copy");
  field.remove();
  return done;
}

function filled(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) {
      node.addEventListener(name.slice(2), value);
    } else if (value !== null && value !== undefined && value !== false) {
      node.setAttribute(name, value === true ? "" : value);
    }
  }
  node.append(...children.flat().filter((child) => child !== null && child !== undefined));
  return node;
}
