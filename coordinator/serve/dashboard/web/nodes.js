// SPDX-License-Identifier: MIT
// The sortable heat map of nodes and metrics.
import { byId, fillTable, html, setText } from "./dom.js";
import { byteRate, bytes, compact, count, duration, joules, percent, shortTime, watts } from "./format.js";

/** @typedef {import("./model.js").ClusterNode} ClusterNode */
/** @typedef {import("./dom.js").Cell} Cell */
/**
 * @typedef {object} Column
 * @property {string} key The field in the status document.
 * @property {string} label
 * @property {string} help
 * @property {import("./format.js").Format} format
 * @property {"high" | "low"} [worse] The direction in which an outlier is marked.
 * @property {number} [floor] The colour scale reaches at least this, and smaller differences are not marked.
 */

const OUTLIER_FACTOR = 1.5;
const HEAT_MAX = 5; // the last of the classes in style.css
const SILENT_SECONDS = 5;
const NAME_ORDER = new Intl.Collator("en", { numeric: true });

/** @type {Column[]} */
const COLUMNS = [
  { key: "gflops", label: "GFLOP/s", help: "Speed while computing", format: compact, worse: "low" },
  { key: "step_p50_s", label: "Step p50", help: "Median time of a step, or of a slice of a matrix tile", format: shortTime, worse: "high" },
  { key: "step_p99_s", label: "Step p99", help: "99th percentile of step or slice time", format: shortTime, worse: "high" },
  { key: "wait_share", label: "Wait", help: "Share of time not computing", format: percent, floor: 1 },
  { key: "cpu_cores", label: "CPU", help: "100% is one core", format: percent, floor: 1 },
  { key: "resident_bytes", label: "Memory", help: "Resident memory of the process", format: bytes },
  { key: "free_bytes", label: "Free", help: "Available memory", format: bytes },
  { key: "goodput_in_bytes_per_s", label: "In", help: "Goodput received", format: byteRate },
  { key: "goodput_out_bytes_per_s", label: "Out", help: "Goodput sent", format: byteRate },
  { key: "rtt_s", label: "RTT", help: "Round-trip time", format: shortTime, worse: "high", floor: 0.001 },
  { key: "packet_loss", label: "Pkt loss", help: "Share of packets lost", format: percent, worse: "high", floor: 0.005 },
  { key: "staleness_steps", label: "Staleness", help: "Age of gradients, in steps", format: compact, worse: "high", floor: 1 },
  { key: "power_watts", label: "Power", help: "Power of the CPU packages", format: watts },
  { key: "energy_joules", label: "Energy", help: "Energy of the CPU packages", format: joules },
];

const order = { key: "name", sign: 1 };

/** @type {(a: ClusterNode, b: ClusterNode) => number} */
export const byName = (a, b) => NAME_ORDER.compare(a.name, b.name);

/** @type {(a: ClusterNode, b: ClusterNode) => number} */
function bySelectedColumn(a, b) {
  const { key, sign } = order;
  if (key === "name" || key === "state") return sign * NAME_ORDER.compare(a[key], b[key]);
  return sign * (a.metric(key) - b.metric(key)) || Number(Number.isNaN(a.metric(key))) - Number(Number.isNaN(b.metric(key)));
}

/** @type {(column: Column, nodes: ClusterNode[]) => Cell[]} */
function columnCells({ key, format, worse, floor = 0 }, nodes) {
  const values = nodes.filter((node) => !node.isGone).map((node) => node.metric(key)).filter(Number.isFinite);
  // Best first: of two nodes, the better one is the median.
  values.sort((a, b) => (worse === "low" ? b - a : a - b));
  const median = values[Math.floor((values.length - 1) / 2)];
  const largest = Math.max(floor, ...values);
  const title = `median ${format(median)}`;
  return nodes.map((node) => {
    const value = node.metric(key);
    const text = format(value);
    if (node.isGone || Number.isNaN(value)) return { text, className: "muted" };
    const factor = worse === "low" ? median / value : value / median;
    if (worse && node.state === "active" && factor >= OUTLIER_FACTOR && Math.abs(value - median) > floor) {
      return { text: `${worse === "low" ? "▼" : "▲"} ${text}`, title, className: "warning" };
    }
    return { text, title, className: `heat-${Math.round((HEAT_MAX * value) / largest) || 0}` };
  });
}

/** @type {(node: ClusterNode, hasEnded: boolean) => Cell} */
function stateCell(node, hasEnded) {
  const age = node.metric("age_s");
  if (!hasEnded && !node.isGone && age > SILENT_SECONDS) return { text: `silent ${duration(age)}`, className: "warning" };
  if (hasEnded && node.state === "active") return { text: "ended" };
  return { text: node.state, className: node.state === "lost" ? "error" : "" };
}

/** @param {ClusterNode} node */
function nodeTitle(node) {
  const lines = [node.name, node.address, `threads: ${count(node.metric("threads"))}`];
  if (node.metric("zone") > 0) lines.push(`host ${node.metric("host")} in zone ${node.zoneName || node.metric("zone")}`);
  return lines.join("\n");
}

/** @param {() => void} redraw */
export function setUpNodes(redraw) {
  const columns = [{ key: "name", label: "Node", help: "Name" }, { key: "state", label: "State", help: "State" }, ...COLUMNS];
  for (const { key, label, help } of columns) {
    const head = Object.assign(html("th", "", html("button", "", label)), { id: `by-${key}`, title: `${help}. Click to sort.` });
    head.onclick = () => {
      byId(`by-${order.key}`).removeAttribute("aria-sort");
      Object.assign(order, { key, sign: order.key === key ? -order.sign : 1 });
      head.setAttribute("aria-sort", order.sign > 0 ? "ascending" : "descending");
      redraw();
    };
    byId("nodes-head").append(head);
  }
}

/** @param {import("./model.js").Run} run */
export function drawDevices({ devices, hasEnded }) {
  byId("device-memory").hidden = !devices.length;
  const rows = devices.map(({ name, peakBytes, usableBytes, isConnected }) => {
    const className = isConnected || hasEnded ? "" : "muted";
    const texts = [name, bytes(peakBytes), bytes(usableBytes), percent(peakBytes / usableBytes)];
    return texts.map((text) => ({ text, title: text, className }));
  });
  fillTable(byId("devices"), rows);
}

/** @param {import("./model.js").Run} run */
export function drawCards(run) {
  const nodes = run.nodes.filter((node) => node.card).sort(byName);
  byId("node-cards").hidden = !nodes.length;
  const rows = nodes.map(({ name, card, isGone, metric }) => {
    const texts = [name, card, bytes(metric("card_used_bytes")), bytes(metric("card_memory_bytes")), percent(metric("card_load"))];
    return texts.map((text) => ({ text, title: text, className: isGone ? "muted" : "" }));
  });
  fillTable(byId("cards"), rows);
}

/** @param {import("./model.js").Run} run */
export function drawNodes(run) {
  const nodes = [...run.nodes].sort(bySelectedColumn);
  const measured = COLUMNS.filter(({ key }) => nodes.some((node) => Number.isFinite(node.metric(key))));
  const columns = measured.map((column) => columnCells(column, nodes));
  for (const column of COLUMNS) byId(`by-${column.key}`).hidden = !measured.includes(column);
  byId("nodes-table").hidden = !nodes.length;
  byId("nodes-key").hidden = !measured.length;
  setText(byId("nodes-note"), measured.length ? "" : nodes.length ? "No node metrics were recorded." : "No nodes.");
  fillTable(
    byId("nodes"),
    nodes.map((node, row) => [
      { text: node.name, title: nodeTitle(node) },
      stateCell(node, run.hasEnded),
      ...columns.map((cells) => cells[row]),
    ]),
  );
}
