// SPDX-License-Identifier: MIT
// A line chart whose values can be read with the pointer or the arrow keys.
import { hideTooltip, html, legendItem, seriesStyle, showTooltip, svg } from "./dom.js";
import { axisCount, count } from "./format.js";

/** @typedef {import("./model.js").Point} Point */
/** @typedef {{label: string, points: Point[]}} Series */
/** @typedef {{ticks: number[], pixel: (value: number) => number}} Scale */

const MARGIN = { left: 58, right: 14, top: 8, bottom: 34 };
const MARKED_POINTS_MAX = 30;

/**
 * The smallest of 1, 2, 5, 10, 20... that is at least `least`.
 * @param {number} least
 */
function roundStep(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10);
}

/** @type {(first: number, last: number, step: number) => number[]} */
const multiples = (first, last, step) => Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step);

/** @type {(last: number, width: number) => Scale} */
function horizontalScale(last, width) {
  const span = Math.max(1, width - MARGIN.left - MARGIN.right);
  const step = roundStep(Math.max(1, (last / span) * 50));
  return { ticks: multiples(0, Math.floor(last / step), step), pixel: (x) => MARGIN.left + (x / last) * span };
}

/** @type {(values: number[], height: number, isLog: boolean) => Scale} */
function verticalScale(values, height, isLog) {
  const transform = isLog ? Math.log10 : Number;
  const shown = values.map(transform).filter(Number.isFinite);
  const low = Math.min(...shown);
  const high = Math.max(...shown);
  const step = roundStep(Math.max((high - low) / 5, isLog ? 1 : Math.abs(high) / 500) || 1);
  const last = Math.ceil(high / step) || (low < 0 || isLog ? 0 : 1);
  const first = Math.min(Math.floor(low / step), last - 1);
  return {
    ticks: multiples(first, last, step).map((tick) => (isLog ? 10 ** tick : tick)),
    pixel(value) {
      const share = (transform(value) / step - first) / (last - first) || 0;
      return height - MARGIN.bottom - Math.min(1, Math.max(0, share)) * (height - MARGIN.top - MARGIN.bottom);
    },
  };
}

/** @type {(points: Point[], index: number, x: Scale, y: Scale) => SVGElement[]} */
function drawSeries(points, index, x, y) {
  const { colour, dashes } = seriesStyle(index);
  /** @param {keyof Point} key */
  const trace = (key) => points.map((point) => `${x.pixel(point.x).toFixed(1)},${y.pixel(point[key]).toFixed(1)}`);
  const marked = points.length <= MARKED_POINTS_MAX ? points : [];
  return [
    svg("polygon", { class: "band", fill: colour, points: [...trace("max"), ...trace("min").reverse()].join(" ") }),
    svg("polyline", { class: "curve", stroke: colour, "stroke-dasharray": dashes, points: trace("mean").join(" ") }),
    ...marked.map((point) => svg("circle", { fill: colour, r: 2.5, cx: x.pixel(point.x), cy: y.pixel(point.mean) })),
  ];
}

/** @type {(points: Point[], distance: (x: number) => number) => Point} */
const nearest = (points, distance) =>
  points.reduce((best, point) => (Math.abs(distance(point.x)) < Math.abs(distance(best.x)) ? point : best));

export class Chart {
  /**
   * @param {HTMLElement} card
   * @param {import("./format.js").Format} format
   */
  constructor(card, format) {
    const title = card.querySelector("h2")?.textContent ?? "";
    this.format = format;
    this.plot = svg("svg", { class: "chart", role: "img", tabindex: 0, "aria-label": title });
    this.legend = html("div", "legend");
    this.cursor = svg("path", { class: "cursor" });
    /** @type {Series[]} */
    this.series = [];
    this.xLabel = "";
    this.x = horizontalScale(1, 0);
    /** The pixel column being read, or NaN. */
    this.column = NaN;
    card.append(this.legend, this.plot);
    this.plot.onpointermove = this.plot.onpointerdown = (event) =>
      this.inspect(event.clientX - this.plot.getBoundingClientRect().left);
    this.plot.onpointerleave = this.plot.onblur = () => this.inspect(NaN);
    this.plot.onkeydown = (event) => this.onKey(event.key);
  }

  /** @param {Series[]} series */
  draw(series, { xLabel = "step", isLog = false, fromZero = false } = {}) {
    const { clientWidth: width, clientHeight: height } = this.plot;
    const points = series.flatMap((line) => line.points);
    this.series = series;
    this.xLabel = xLabel;
    this.legend.replaceChildren(...series.flatMap((line, index) => (line.points.length ? legendItem(index, line.label) : [])));
    if (!points.length) {
      this.plot.replaceChildren(svg("text", { x: "50%", y: "45%", "text-anchor": "middle" }, "No measurements"));
      return;
    }
    // The scale follows the means, so that one outlier in a band does not flatten the curve.
    const values = points.map((point) => point.mean).concat(fromZero ? [0] : []);
    const y = verticalScale(values, height, isLog && values.some((value) => value > 0));
    const x = horizontalScale(Math.max(1, ...points.map((point) => point.x)), width);
    this.x = x;
    this.plot.replaceChildren(
      ...y.ticks.flatMap((tick) => [
        svg("path", { class: "grid", d: `M${MARGIN.left} ${Math.round(y.pixel(tick)) + 0.5}H${width - MARGIN.right}` }),
        svg("text", { x: MARGIN.left - 6, y: y.pixel(tick) + 4, "text-anchor": "end" }, this.format(tick)),
      ]),
      ...x.ticks.map((tick) => svg("text", { x: x.pixel(tick), y: height - 18, "text-anchor": "middle" }, axisCount(tick))),
      svg("text", { x: (MARGIN.left + width - MARGIN.right) / 2, y: height - 3, "text-anchor": "middle" }, xLabel),
      ...series.flatMap((line, index) => drawSeries(line.points, index, x, y)),
      this.cursor,
    );
    if (!Number.isNaN(this.column)) this.inspect(this.column);
  }

  /** @param {string} key */
  onKey(key) {
    const columns = this.series.flatMap((line) => line.points.map((point) => this.x.pixel(point.x))).sort((a, b) => a - b);
    if (key === "ArrowRight") this.inspect(columns.find((column) => column > this.column) ?? columns[0]);
    if (key === "ArrowLeft") this.inspect(columns.reverse().find((column) => column < this.column) ?? columns[0]);
    if (key === "Escape") this.inspect(NaN);
  }

  /**
   * Shows the values nearest to a pixel column; NaN hides them.
   * @param {number} column
   */
  inspect(column) {
    const all = this.series.flatMap((line) => line.points);
    this.column = all.length ? column : NaN;
    if (Number.isNaN(this.column)) {
      this.cursor.removeAttribute("d");
      hideTooltip();
      return;
    }
    const at = nearest(all, (x) => this.x.pixel(x) - column).x;
    const lines = this.series.flatMap(({ label, points }, index) => {
      if (!points.length) return [];
      const { x, mean, min, max } = nearest(points, (other) => other - at);
      const range = min < max ? ` (${this.format(min)} to ${this.format(max)})` : "";
      return legendItem(index, `${label}: ${this.format(mean)}${range}${x === at ? "" : ` at ${count(x)}`}`);
    });
    const box = this.plot.getBoundingClientRect();
    this.cursor.setAttribute("d", `M${this.x.pixel(at)} ${MARGIN.top}V${box.height - MARGIN.bottom}`);
    showTooltip(box.left + this.x.pixel(at), box.top, `${this.xLabel} ${count(at)}`, lines);
  }
}
