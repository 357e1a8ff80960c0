// Creates and updates elements. Strings become text nodes, never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | Children} Child */
/** @typedef {{length: number, [index: number]: Child}} Children */
/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

/**
 * h returns an HTML element. It leaves out attributes and children that are false or missing.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {...Child} children
 * @returns {HTMLElement}
 */
export function h(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * svg is h for the elements of a picture.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {...Child} children
 * @returns {SVGElement}
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child} children
 * @returns {E}
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }

  append(element, children);
  return element;
}

/**
 * @param {Element} parent
 * @param {Child} child
 */
function append(parent, child) {
  if (Array.isArray(child)) {
    child.forEach((each) => append(parent, each));
  } else if (child instanceof Node) {
    parent.append(child);
  } else if (child || child === 0) {
    parent.append(...keepAddressesWhole(parent, String(child)));
  }
}

/** An IPv4 or IPv6 address, with its port or the length of its prefix. */
const addressPattern = /(?<![\w.:])((?:\d{1,3}(?:\.\d{1,3}){3}|\[?(?:[\da-f]{0,4}:){2,7}[\da-f]{0,4}\]?)(?:[:/]\d+)?)(?!\w)/;

/**
 * keepAddressesWhole gives each address in a text an element of its own, which moves to the next line as a
 * whole. An address that is wider than its box breaks after a colon, never inside a number.
 * @param {Element} parent
 * @param {string} text
 * @returns {(Node | string)[]}
 */
function keepAddressesWhole(parent, text) {
  if (!(parent instanceof HTMLElement) || parent instanceof HTMLOptionElement) {
    return [text];
  }

  const wrap = (/** @type {string} */ address) => {
    const element = document.createElement("span");
    element.className = "address";
    address.split(/(?<=:)(?!:)/).forEach((part, i) => element.append(...(i > 0 ? [document.createElement("wbr"), part] : [part])));
    return element;
  };

  const parts = text.split(addressPattern).map((part, i) => (i % 2 === 1 ? wrap(part) : part));
  return parts.filter((part) => part !== "");
}

/**
 * update gives an element new children. It changes only what differs, so that the focus, selected
 * text, typed input and opened details survive each second's update.
 * @param {Element} element
 * @param {Child} children
 */
export function update(element, children) {
  patchChildren(element, h("div", {}, children));
}

/**
 * @param {Element} shown
 * @param {Element} wanted
 */
function patchChildren(shown, wanted) {
  const keys = new Set([...wanted.childNodes].map(keyOf));
  for (const child of [...shown.childNodes]) {
    if (keyOf(child) && !keys.has(keyOf(child))) {
      child.remove();
    }
  }

  const children = [...wanted.childNodes];
  children.forEach((child, i) => {
    const key = keyOf(child);
    // The nodes before i are done, even if one has the same key.
    const old = key ? [...shown.childNodes].slice(i).find((each) => keyOf(each) === key) : shown.childNodes[i];

    if (old && old.nodeName === child.nodeName && keyOf(old) === key) {
      if (old !== shown.childNodes[i]) {
        shown.insertBefore(old, shown.childNodes[i]);
      }
      patch(old, child);
    } else if (old && !keyOf(old)) {
      old.replaceWith(child);
    } else {
      shown.insertBefore(child, shown.childNodes[i] ?? null);
    }
  });

  while (shown.childNodes.length > children.length) {
    shown.lastChild?.remove();
  }
}

/**
 * keyOf returns what identifies an element among its siblings, or "" if its position does.
 * @param {Node} node
 * @returns {string}
 */
function keyOf(node) {
  return (node instanceof Element && node.getAttribute("data-key")) || "";
}

/**
 * @param {Node} shown
 * @param {Node} wanted
 */
function patch(shown, wanted) {
  if (shown.isEqualNode(wanted)) {
    return;
  }
  if (!(shown instanceof Element && wanted instanceof Element)) {
    shown.nodeValue = wanted.nodeValue;
    return;
  }

  for (const name of shown.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) {
      shown.removeAttribute(name);
    }
  }
  for (const { name, value } of wanted.attributes) {
    if (shown.getAttribute(name) !== value) {
      shown.setAttribute(name, value);
    }
  }

  patchChildren(shown, wanted);
}
