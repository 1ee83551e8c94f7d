// SPDX-License-Identifier: MIT
// Reads a status document. It may come from an old or damaged file, so every field is checked here.
// A number that was not measured becomes NaN.

/** @typedef {ReturnType<typeof readRun>} Run */
/** @typedef {ReturnType<typeof readNode>} ClusterNode */
/** @typedef {ReturnType<typeof readLink>} Link */
/** @typedef {{x: number, mean: number, min: number, max: number}} Point */

/** @param {unknown} value */
const asNumber = (value) => (typeof value === "number" ? value : NaN);

/** @param {unknown} value */
const asText = (value) => (typeof value === "string" ? value : "");

/** @type {(value: unknown) => any[]} */
const asList = (value) => (Array.isArray(value) ? value.filter((item) => item && typeof item === "object") : []);

/** @param {any} split */
const readSplit = (split) => [split?.compute, split?.network, split?.waiting].map(asNumber);

/** @type {(points: unknown) => Point[]} */
const readCurve = (points) =>
  asList(points)
    .map((row) => ({ x: asNumber(row[0]), mean: asNumber(row[1]), min: asNumber(row[2]), max: asNumber(row[3]) }))
    .filter((point) => Object.values(point).every(Number.isFinite));

/** @param {any} node */
function readNode(node) {
  return {
    id: asNumber(node.id),
    name: asText(node.name),
    address: asText(node.address),
    card: asText(node.card),
    zoneName: asText(node.zone_name),
    state: asText(node.state),
    isGone: node.state === "lost" || node.state === "left",
    split: readSplit(node.split),
    metric: (/** @type {string} */ key) => asNumber(node[key]),
  };
}

/** @param {any} device */
function readDevice(device) {
  return {
    name: asText(device.name),
    peakBytes: asNumber(device.peak_bytes),
    usableBytes: asNumber(device.usable_bytes),
    isConnected: device.is_connected === true,
  };
}

/** @param {unknown[]} row */
function readLink(row) {
  return { from: asNumber(row[0]), to: asNumber(row[1]), values: [row[2], row[3], row[4]].map(asNumber) };
}

/**
 * Flattens a configuration to pairs such as ["train.batch", "64"].
 * @param {unknown} value
 * @returns {[string, string][]}
 */
function readSettings(value, path = "") {
  if (!value || typeof value !== "object" || Array.isArray(value)) {
    return path ? [[path, asText(value) || JSON.stringify(value)]] : [];
  }
  return Object.entries(value).flatMap(([key, inner]) => readSettings(inner, path ? `${path}.${key}` : key));
}

/** @param {any} status */
export function readRun(status) {
  return {
    name: asText(status.name),
    state: asText(status.state),
    hasEnded: ["done", "stopped", "failed", "interrupted"].includes(status.state),
    isService: status.job === "serve",
    isProduct: ["matmul", "nearest"].includes(status.job),
    hasSteps: !["serve", "matmul", "nearest"].includes(status.job),
    progress: asNumber(status.progress),
    secondsLeft: asNumber(status.eta_s),
    strategy: asText(status.strategy),
    gradientBits: asNumber(status.gradient_bits),
    time: asNumber(status.time),
    seconds: asNumber(status.seconds),
    step: asNumber(status.step),
    steps: asNumber(status.steps),
    epoch: asNumber(status.epoch),
    epochs: asNumber(status.epochs),
    model: asText(status.model), // Only a run of `gradwire finetune` has this and the next three.
    epochsDone: asNumber(status.epochs_done),
    tokensPerSecond: asNumber(status.tokens_per_s),
    devices: asList(status.devices).map(readDevice),
    loss: asNumber(status.loss),
    testLoss: asNumber(status.test_loss),
    testAccuracy: asNumber(status.test_accuracy),
    throughput: asNumber(status.throughput),
    throughputUnit: asText(status.throughput_unit),
    stepSeconds: asNumber(status.step_s),
    split: readSplit(status.split),
    advice: asText(status.bottleneck?.text),
    nodes: asList(status.nodes).map(readNode),
    links: asList(status.links).map(readLink),
    events: asList(status.events).map((event) => ({ time: asNumber(event.time), text: asText(event.text) })),
    curves: {
      loss: readCurve(status.curves?.loss),
      testLoss: readCurve(status.curves?.test_loss),
      testAccuracy: readCurve(status.curves?.test_accuracy),
      throughput: readCurve(status.curves?.throughput),
    },
    // Only reports have these two.
    weights: asText(status.summary?.weights_xxh3),
    settings: new Map(readSettings(status.config)),
  };
}
