// SPDX-License-Identifier: MIT
// Follows the coordinator's stream of status documents. EventSource cannot send a token, so this uses fetch.
import { byId, inputById } from "./dom.js";

/**
 * @typedef {object} Listener
 * @property {(status: unknown) => void} onStatus
 * @property {() => void} onClosed The stream ended, or could not be opened.
 * @property {(hadToken: boolean) => void} onRefused
 */

const RETRY_MS = 2000;
const SILENCE_MS = 15000; // more than HTTP_EVENTS_MAX_MS

/**
 * Remembers the token for this tab, and returns it.
 * @param {string} [token]
 */
function tabToken(token) {
  try {
    if (token !== undefined) sessionStorage.setItem("token", token);
    return sessionStorage.getItem("token") ?? "";
  } catch {
    return token ?? ""; // the browser blocks storage
  }
}

async function askForToken() {
  const input = inputById("token");
  byId("login").hidden = false;
  input.focus();
  await new Promise((resolve) => {
    byId("login").onsubmit = (event) => resolve(event.preventDefault());
  });
  byId("login").hidden = true;
  const token = String.fromCharCode(...new TextEncoder().encode(input.value)); // a header holds bytes
  input.value = "";
  return tabToken(token);
}

/**
 * Reads one stream to its end.
 * @param {string} token
 * @param {Listener} listener
 * @returns {Promise<number>} The HTTP status, or 0 if there was no response.
 */
async function readStream(token, listener) {
  const control = new AbortController();
  /**
   * Gives null if the network fails or stays silent.
   * @template T
   * @param {Promise<T>} pending
   */
  const receive = (pending) => {
    const timer = setTimeout(() => control.abort(), SILENCE_MS);
    return pending.catch(() => null).finally(() => clearTimeout(timer));
  };
  const headers = token ? { Authorization: `Bearer ${token}` } : undefined;
  const response = await receive(fetch("status/stream", { headers, signal: control.signal, cache: "no-store" }));
  if (!response?.ok || !response.body) return response?.status ?? 0;

  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let partial = "";
  for (;;) {
    const chunk = await receive(reader.read());
    if (!chunk || chunk.done) return response.status;
    const events = (partial + chunk.value).split("\n\n");
    partial = events.pop() ?? "";
    const newest = events.pop(); // a slow page skips the others
    if (newest?.startsWith("data: ")) listener.onStatus(JSON.parse(newest.slice("data: ".length)));
  }
}

/**
 * Reconnects for ever, so that the page also picks up a resumed run.
 * @param {Listener} listener
 */
export async function follow(listener) {
  let token = tabToken();
  for (;;) {
    if ((await readStream(token, listener)) === 401) {
      listener.onRefused(token !== "");
      token = await askForToken();
    } else {
      listener.onClosed();
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
}
