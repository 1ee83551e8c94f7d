// SPDX-License-Identifier: MIT
// Chooses the charts and their series, for one run or several.
import { Chart } from "./chart.js";
import { byId, inputById, setText } from "./dom.js";
import { compact, decimal, precisePercent } from "./format.js";

/** @typedef {import("./model.js").Run} Run */

const lossChart = new Chart(byId("loss"), decimal);
const testLossChart = new Chart(byId("test-loss"), decimal);
const accuracyChart = new Chart(byId("accuracy"), precisePercent);
const throughputChart = new Chart(byId("throughput"), compact);

/** @param {Run[]} runs */
export function drawCurves(runs) {
  const { hasSteps, throughputUnit } = runs[0];
  const isSingle = runs.length === 1;
  const heldOut = runs[0].model ? "validation" : "test";
  const isLog = inputById("log-scale").checked;
  /** @type {(key: keyof Run["curves"], label: string) => import("./chart.js").Series[]} */
  const series = (key, label) => runs.map((run) => ({ label: isSingle ? label : run.name, points: run.curves[key] }));

  // Visibility first, because it decides the width of the other charts.
  byId("loss").hidden = !hasSteps;
  byId("test-loss").hidden = isSingle || !runs.some((run) => run.curves.testLoss.length);
  byId("accuracy").hidden = !runs.some((run) => run.curves.testAccuracy.length);
  setText(byId("throughput-unit"), throughputUnit);

  lossChart.draw(series("loss", "training").concat(isSingle ? series("testLoss", heldOut) : []), { isLog });
  if (!isSingle) testLossChart.draw(series("testLoss", "test"), { isLog });
  accuracyChart.draw(series("testAccuracy", "test"));
  throughputChart.draw(series("throughput", "total"), { fromZero: true, xLabel: hasSteps ? "step" : "second" });
}
