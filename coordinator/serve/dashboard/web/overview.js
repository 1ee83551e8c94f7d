// SPDX-License-Identifier: MIT
// The headline figures of a run, and the table that compares several.
import { byId, fillTable, html, legendItem, setText } from "./dom.js";
import { MISSING, compact, count, decimal, duration, percent, precisePercent } from "./format.js";

/** @typedef {import("./model.js").Run} Run */

/** @type {[string, (run: Run) => string][]} */
const RESULTS = [
  ["State", (run) => run.state],
  ["Steps", (run) => count(run.step)],
  ["Time", (run) => duration(run.seconds)],
  ["Test loss", (run) => decimal(run.testLoss)],
  ["Test accuracy", (run) => precisePercent(run.testAccuracy)],
  ["Throughput", (run) => `${compact(run.throughput)} ${run.throughputUnit}`],
  ["Nodes", (run) => count(run.nodes.length)],
  ["Weights", (run) => run.weights || MISSING],
];

/** @type {(label: string, value: string, note?: string) => HTMLElement} */
const tile = (label, value, note = "") =>
  html("div", "card", html("dt", "", label), html("dd", "value", value), html("dd", "muted", note));

/** @param {Run} run */
function nodesTile({ nodes, hasEnded }) {
  const states = [...new Set(nodes.map((node) => node.state))].filter((state) => !hasEnded || state === "lost").sort();
  const counts = states.map((state) => `${nodes.filter((node) => node.state === state).length} ${state}`);
  return tile("Nodes", count(nodes.filter((node) => hasEnded || !node.isGone).length), counts.join(", "));
}

/** @param {Run} run */
function epochText(run) {
  if (run.model) return `epoch ${compact(run.epochsDone)} of ${compact(run.epochs)}`;
  return run.epochs > 0 ? `epoch ${count(run.epoch)} of ${count(run.epochs)}` : "";
}

/** @param {Run} run */
function validationText({ curves: { testLoss } }) {
  return testLoss.length ? `at step ${count(testLoss[testLoss.length - 1].x)}` : "not measured";
}

/** @param {Run} run */
function trainingTiles(run) {
  const remaining = run.state === "running" ? ((run.steps - run.step) * run.seconds) / run.step : NaN;
  return [
    tile("Step", count(run.step), run.steps > 0 ? `${percent(run.step / run.steps)} of ${count(run.steps)}` : ""),
    tile("Time", duration(run.seconds), Number.isFinite(remaining) ? `about ${duration(remaining)} left` : ""),
    tile("Training loss", decimal(run.loss), epochText(run)),
    Number.isNaN(run.testAccuracy)
      ? tile(run.model ? "Validation loss" : "Test loss", decimal(run.testLoss), run.model && validationText(run))
      : tile("Test accuracy", precisePercent(run.testAccuracy), `test loss ${decimal(run.testLoss)}`),
  ];
}

/** @param {Run} run */
function progressTiles(run) {
  if (run.isService) return [tile("Operations", count(run.step)), tile("Uptime", duration(run.seconds))];
  if (!run.isProduct) return trainingTiles(run);
  return [
    tile("Progress", percent(run.progress), `${count(run.step)} of ${count(run.steps)} tiles`),
    tile("Time", duration(run.seconds), Number.isFinite(run.secondsLeft) ? `about ${duration(run.secondsLeft)} left` : ""),
  ];
}

/** @param {Run} run */
export function drawOverview(run) {
  byId("bottleneck").hidden = !run.advice;
  setText(byId("advice"), run.advice);
  byId("tiles").replaceChildren(
    ...progressTiles(run),
    run.model
      ? tile("Throughput", compact(run.tokensPerSecond), `tokens/s, ${compact(run.throughput)} ${run.throughputUnit}`)
      : tile("Throughput", compact(run.throughput), run.throughputUnit),
    nodesTile(run),
  );
}

/**
 * Lists the results, then the settings that differ.
 * @param {Run[]} runs
 */
export function drawComparison(runs) {
  const configured = runs.map((run) => run.settings).filter((settings) => settings.size);
  // A key that only one version of the program writes is not a difference.
  const differing = [...new Set(configured.flatMap((settings) => [...settings.keys()]))].filter(
    (key) => new Set(configured.flatMap((settings) => settings.get(key) ?? [])).size > 1,
  );
  /** @param {string} text */
  const cell = (text) => ({ text, title: text });
  const heads = runs.map((run, index) => html("th", "", legendItem(index, run.name)));
  byId("runs-head").replaceChildren(html("tr", "", html("th", "", "Run"), ...heads));
  fillTable(byId("runs"), [
    ...RESULTS.map(([label, value]) => [label, ...runs.map(value)].map(cell)),
    ...differing.map((key) => [key, ...runs.map((run) => run.settings.get(key) ?? MISSING)].map(cell)),
  ]);
}
