// SPDX-License-Identifier: MIT
// Numbers with units. Every format prints a dash for a value that was not measured.

/** @typedef {(value: number) => string} Format */

export const MISSING = "–";

const GROUPED = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const TIME_OF_DAY = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });

/** @type {(format: Format) => Format} */
const orMissing = (format) => (value) => (Number.isFinite(value) ? format(value) : MISSING);

/** @param {number} value */
const rounded = (value, digits = 3) => Number(value.toPrecision(digits));

/** @type {(units: string[], base?: number, digits?: number) => Format} */
const scaled = (units, base = 1000, digits = 3) =>
  orMissing((value) => {
    let index = 0;
    for (; Math.abs(rounded(value, digits)) >= 1000 && index < units.length - 1; index++) value /= base;
    return rounded(value, digits) + units[index];
  });

export const count = orMissing(GROUPED.format);
export const compact = scaled(["", "k", "M", "G", "T"]);
export const axisCount = scaled(["", "k", "M", "G", "T"], 1000, 5);
export const bytes = scaled([" B", " KiB", " MiB", " GiB", " TiB"], 1024);
export const byteRate = scaled([" B/s", " kB/s", " MB/s", " GB/s"]);
export const watts = scaled([" W", " kW"]);
export const joules = scaled([" J", " kJ", " MJ", " GJ"]);
export const percent = orMissing((share) => `${Number((100 * share).toFixed(share < 0.01 ? 2 : 1))}%`);
export const precisePercent = orMissing((share) => `${rounded(100 * share, 4)}%`);
export const shortTime = orMissing((seconds) => scaled([" µs", " ms", " s"])(seconds * 1e6));

export const decimal = orMissing((value) => {
  const isPlain = value === 0 || (Math.abs(value) >= 1e-4 && Math.abs(value) < 1e6);
  return isPlain ? String(rounded(value, 4)) : rounded(value).toExponential();
});

export const duration = orMissing((seconds) => {
  const minutes = Math.floor(seconds / 60);
  if (minutes < 1) return `${rounded(seconds, 2)} s`;
  return minutes < 60 ? `${minutes} min ${Math.floor(seconds % 60)} s` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
});

/** @type {Format} */
export const clock = (unixTime) => orMissing(TIME_OF_DAY.format)(new Date(unixTime * 1000).getTime());
export const dateTime = orMissing((unixTime) => new Date(unixTime * 1000).toLocaleString());
