// SPDX-License-Identifier: MIT
// Builds elements. Strings always become text nodes, and the page's policy forbids parsing them as HTML.

/** @typedef {{text: string, className?: string, title?: string}} Cell */

const COLOURS = 6;

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id */
export const inputById = (id) => /** @type {HTMLInputElement} */ (byId(id));

/** @type {(tag: string, className: string, ...children: (Node | string)[]) => HTMLElement} */
export function html(tag, className, ...children) {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...children);
  return element;
}

/** @type {(tag: string, attributes: Record<string, string | number>, ...children: string[]) => SVGElement} */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * Leaves unchanged text alone, so that it stays selected and is not announced again.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) (element.firstChild ?? element).textContent = text;
}

/** @type {(parent: Element, length: number, create: (index: number) => Element) => void} */
function resizeChildren(parent, length, create) {
  for (let index = parent.childElementCount; index > length; index--) parent.lastElementChild?.remove();
  for (let index = parent.childElementCount; index < length; index++) parent.append(create(index));
}

/**
 * Updates a table in place. The first cell of a row is its heading.
 * @param {Element} body
 * @param {Cell[][]} rows
 */
export function fillTable(body, rows) {
  resizeChildren(body, rows.length, () => html("tr", ""));
  [...body.children].forEach((row, index) => {
    resizeChildren(row, rows[index].length, (column) => html(column ? "td" : "th", ""));
    rows[index].forEach(({ text, className = "", title = "" }, column) => {
      const cell = /** @type {HTMLElement} */ (row.children[column]);
      setText(cell, text);
      if (cell.className !== className) cell.className = className;
      if (cell.title !== title) cell.title = title;
    });
  });
}

/**
 * Colours repeat with another line style.
 * @param {number} index
 */
export function seriesStyle(index) {
  const round = Math.floor(index / COLOURS);
  return {
    colour: `var(--series-${index % COLOURS})`,
    dashes: ["none", "7 3", "2 2"][round],
    border: ["solid", "dashed", "dotted"][round],
  };
}

/** @type {(index: number, text: string) => HTMLElement} */
export function legendItem(index, text) {
  const swatch = html("span", "swatch");
  const { colour, border } = seriesStyle(index);
  Object.assign(swatch.style, { color: colour, borderTopStyle: border });
  return html("span", "", swatch, text);
}

/** @type {(x: number, y: number, heading: string, lines: (Node | string)[]) => void} */
export function showTooltip(x, y, heading, lines) {
  const tooltip = byId("tooltip");
  const gap = 14;
  tooltip.replaceChildren(html("strong", "", heading), ...lines.map((line) => html("div", "", line)));
  tooltip.hidden = false;
  const { offsetWidth: width, offsetHeight: height } = tooltip;
  tooltip.style.left = `${Math.max(0, x + width + 2 * gap > innerWidth ? x - width - gap : x + gap)}px`;
  tooltip.style.top = `${Math.max(0, Math.min(y + gap, innerHeight - height - gap))}px`;
}

export function hideTooltip() {
  byId("tooltip").hidden = true;
}
