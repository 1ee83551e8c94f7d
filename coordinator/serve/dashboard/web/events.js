// SPDX-License-Identifier: MIT
// The event log, newest first.
import { byId, fillTable, inputById } from "./dom.js";
import { clock, dateTime } from "./format.js";

const TROUBLE = /^(lost|link-lost|refused|rewound|state-missing|straggler)\b/;

/** @param {import("./model.js").Run} run */
export function drawEvents(run) {
  const filter = inputById("event-filter").value.toLowerCase();
  const rows = run.events
    .filter(({ text }) => text.toLowerCase().includes(filter))
    .reverse()
    .map(({ time, text }) => [
      { text: clock(time), title: dateTime(time), className: "muted" },
      { text, className: TROUBLE.test(text) ? "warning" : "" },
    ]);
  fillTable(byId("events"), rows.length ? rows : [[{ text: "No events.", className: "muted" }]]);
}
