// SPDX-License-Identifier: MIT
// The link matrix. It is a canvas, because 128 nodes have 16,000 links.
import { byId, hideTooltip, inputById, setText, showTooltip } from "./dom.js";
import { byteRate, percent, shortTime } from "./format.js";
import { byName } from "./nodes.js";

/** @typedef {{left: number, top: number, width: number, height: number}} Grid The first cell. */

/** In the order of a link's values. The colour scale reaches at least `floor`, so that noise stays pale. */
const LINK_METRICS = [
  { label: "Round trip", format: shortTime, floor: 0.001 },
  { label: "Packet loss", format: percent, floor: 0.01 },
  { label: "Goodput", format: byteRate, floor: 1000 },
];
const SMALL_MATRIX = 17;
const LABEL = { width: 76, height: 16 };

const matrix = /** @type {HTMLCanvasElement} */ (byId("link-matrix"));
const pen = /** @type {CanvasRenderingContext2D} */ (matrix.getContext("2d"));

/** @param {string} name */
const themeValue = (name) => getComputedStyle(matrix).getPropertyValue(name);

/**
 * Drops the middle, because host names often differ only at one end.
 * @param {string} name
 */
const shortName = (name) => (name.length > 11 ? `${name.slice(0, 5)}…${name.slice(-5)}` : name);

/**
 * Sizes and clears the canvas.
 * @param {number} size
 * @returns {Grid}
 */
function layOutMatrix(size) {
  const width = Math.max(1, matrix.clientWidth - LABEL.width) / size;
  const height = Math.min(44, Math.max(1, Math.floor((size > SMALL_MATRIX ? 650 : 230) / size)));
  const top = LABEL.height + 4;
  matrix.style.height = `${top + size * height + 4}px`;
  matrix.width = matrix.clientWidth * devicePixelRatio;
  matrix.height = matrix.clientHeight * devicePixelRatio;
  pen.scale(devicePixelRatio, devicePixelRatio);
  pen.font = "11px system-ui, sans-serif";
  pen.textBaseline = "middle";
  return { left: LABEL.width, top, width, height };
}

/**
 * Labels as many rows and columns as fit.
 * @param {string[]} names
 * @param {Grid} grid
 */
function drawMatrixLabels(names, { left, top, width, height }) {
  let free = 0;
  pen.fillStyle = themeValue("--muted");
  names.map(shortName).forEach((name, index) => {
    pen.textAlign = "right";
    if (index % Math.ceil(12 / height) === 0) pen.fillText(name, left - 6, top + (index + 0.5) * height, left - 6);
    const heading = index ? name : "coord.";
    const half = pen.measureText(heading).width / 2;
    const centre = left + (index + 0.5) * width;
    if (centre - half < free || centre + half > left + names.length * width) return;
    pen.textAlign = "center";
    pen.fillText(heading, centre, LABEL.height / 2);
    free = centre + half + 6;
  });
}

/** @type {(cells: {row: number, column: number, values: number[]}[], grid: Grid, metric: number, peak: number) => void} */
function drawMatrixCells(cells, { left, top, width, height }, metric, peak) {
  const { format, floor } = LINK_METRICS[metric];
  const hasText = width >= 44 && height >= LABEL.height;
  const gap = Math.min(width, height) > 8 ? 2 : 0;
  pen.fillStyle = `rgb(${themeValue("--heat")})`;
  for (const { row, column, values } of cells) {
    const x = Math.round(left + column * width);
    pen.globalAlpha = 0.08 + ((hasText ? 0.55 : 0.92) * values[metric]) / Math.max(peak, floor);
    pen.fillRect(x, top + row * height, Math.max(1, Math.round(left + (column + 1) * width) - x - gap), height - gap);
  }
  pen.globalAlpha = 1;
  pen.fillStyle = themeValue("--text");
  pen.textAlign = "center";
  for (const { row, column, values } of hasText ? cells : []) {
    pen.fillText(format(values[metric]), left + (column + 0.5) * width - 1, top + (row + 0.5) * height, width - 6);
  }
}

export function setUpLinks() {
  byId("link-metric").append(...LINK_METRICS.map(({ label }, index) => new Option(label, String(index))));
  matrix.onpointerleave = hideTooltip;
}

/** @param {import("./model.js").Run} run */
export function drawLinks(run) {
  const ends = [{ id: 0, name: "coordinator" }, ...run.nodes.filter((node) => !node.isGone).sort(byName)];
  const position = new Map(ends.map(({ id }, index) => [id, index]));
  const links = run.links
    .map(({ from, to, values }) => ({ row: position.get(from) ?? -1, column: position.get(to) ?? -1, values }))
    .filter(({ row, column }) => row >= 0 && column >= 0);
  byId("links").hidden = !links.length;
  byId("links").classList.toggle("large", ends.length > SMALL_MATRIX);
  if (!links.length) return;

  /** @param {{row: number, column: number}} link */
  const route = ({ row, column }) => `${ends[row].name} → ${ends[column].name}`;
  const metric = Number(inputById("link-metric").value);
  const cells = links.filter(({ values }) => values[metric] >= 0);
  const highest = cells.reduce((a, b) => (b.values[metric] > a.values[metric] ? b : a), cells[0]);
  const peak = highest?.values[metric];
  const grid = layOutMatrix(ends.length);
  drawMatrixLabels(ends.map(({ name }) => name), grid);
  drawMatrixCells(cells, grid, metric, peak);
  setText(byId("link-peak"), peak > 0 ? `Highest: ${LINK_METRICS[metric].format(peak)}, ${route(highest)}` : "");

  matrix.onpointermove = matrix.onpointerdown = (event) => {
    const row = Math.floor((event.offsetY - grid.top) / grid.height);
    const column = Math.floor((event.offsetX - grid.left) / grid.width);
    const link = links.find((cell) => cell.row === row && cell.column === column);
    if (!link) return hideTooltip();
    const lines = LINK_METRICS.map(({ label, format }, index) => `${label}: ${format(link.values[index])}`);
    return showTooltip(event.clientX, event.clientY, route(link), lines);
  };
}
