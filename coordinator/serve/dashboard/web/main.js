// SPDX-License-Identifier: MIT
// Shows the runs embedded in a report, or else follows the live run.
import { follow } from "./connection.js";
import { drawCurves } from "./curves.js";
import { byId, inputById, setText } from "./dom.js";
import { drawEvents } from "./events.js";
import { dateTime } from "./format.js";
import { drawLinks, setUpLinks } from "./links.js";
import { readRun } from "./model.js";
import { drawCards, drawDevices, drawNodes, setUpNodes } from "./nodes.js";
import { drawComparison, drawOverview } from "./overview.js";
import { drawSplit } from "./split.js";

/** @typedef {import("./model.js").Run} Run */

const NOTICES = new Map([
  ["starting", "The coordinator is loading its inputs."],
  ["waiting", "Too few nodes remain. Waiting for more to join."],
  ["paused", "The coordinator cannot write to the run directory. The run continues when it can."],
  ["done", "The run has finished. These are its final figures."],
  ["stopped", "The run was stopped. These are its final figures."],
  ["failed", "The run has failed. See the events and the coordinator's output."],
]);

/** @type {Run[]} */
let shownRuns = [];

/** @param {string} state */
function toneOf(state) {
  if (state === "running" || state === "done") return "good";
  return ["failed", "interrupted", "disconnected"].includes(state) ? "error" : "warning";
}

/** @type {(text: string, tone: string) => void} */
function showNotice(text, tone) {
  setText(byId("notice"), text);
  byId("notice").className = tone;
}

/** @type {(name: string, state: string) => void} */
function showHeading(name, state) {
  document.title = [state, name, "Gradwire"].filter(Boolean).join(" · ");
  setText(byId("name"), name);
  setText(byId("state"), state);
  byId("state").className = toneOf(state);
}

function draw() {
  const run = shownRuns[Number(inputById("run").value)];
  if (!run || document.hidden) return;
  byId("main").hidden = run.state === "starting";
  drawOverview(run);
  drawDevices(run);
  drawNodes(run);
  drawCards(run);
  drawSplit(run);
  drawEvents(run);
  drawLinks(run);
  drawCurves(shownRuns);
}

/** @param {Run} run */
function showRun(run) {
  shownRuns = [run];
  showHeading(run.name, run.state);
  const details = [
    run.model && `fine-tuning ${run.model}`,
    (!run.model || run.nodes.length > 1) && run.strategy && `strategy ${run.strategy}`,
    run.gradientBits && `${run.gradientBits}-bit gradients`,
    run.time && `updated ${dateTime(run.time)}`,
  ];
  setText(byId("subtitle"), details.filter(Boolean).join(" · "));
  draw();
}

/** @param {Run[]} runs */
function showComparison(runs) {
  shownRuns = runs;
  showHeading(`${runs.length} runs`, "");
  byId("main").classList.add("comparing");
  byId("comparison").hidden = byId("choice").hidden = false;
  byId("comparison").after(byId("charts"));
  byId("run").append(...runs.map((run, index) => new Option(run.name, String(index))));
  drawComparison(runs);
  draw();
}

/** @type {import("./connection.js").Listener} */
const liveView = {
  onStatus(status) {
    const run = readRun(status);
    const isShutDown = run.isService && run.hasEnded && run.state !== "failed";
    byId("main").classList.remove("stale");
    showNotice(isShutDown ? "The server has stopped." : NOTICES.get(run.state) ?? "", toneOf(run.state));
    showRun(run);
  },
  onClosed() {
    if (shownRuns[0]?.hasEnded) return;
    byId("main").classList.add("stale");
    showHeading(shownRuns[0]?.name ?? "", "disconnected");
    showNotice("Connection lost. The figures are no longer updated. Reconnecting…", "error");
  },
  onRefused(hadToken) {
    shownRuns = [];
    byId("main").hidden = true;
    showHeading("", "");
    showNotice(hadToken ? "That token is not correct." : "", "error");
  },
};

setUpNodes(draw);
setUpLinks();
byId("main").addEventListener("input", draw);
addEventListener("resize", draw);
document.addEventListener("visibilitychange", draw);
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", draw);

/** @type {Run[]} */
const reported = JSON.parse(document.getElementById("report")?.textContent ?? "[]").map(readRun);
if (reported.length > 1) showComparison(reported);
else if (reported.length === 1) showRun(reported[0]);
else follow(liveView);
