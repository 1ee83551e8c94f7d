# SPDX-License-Identifier: MIT
"""The page in Chromium. With SCREENSHOTS=DIR, a picture of each stage is kept there."""
import json
import os
import shutil
import sys
from pathlib import Path

from chromium import Browser
from cluster import MARKUP, RELEASED, TOKEN, Dashboard, e2e, train


def element(selector):
    return f"document.querySelector({json.dumps(selector)})"


class Page(Browser):
    def shows(self, selector, text=""):
        self.wait(f"{element(selector)}?.checkVisibility() && "
                  f"{element(selector)}.textContent.includes({json.dumps(text)})")

    def rows(self, selector):
        return self.evaluate(f"[...{element(selector)}.rows].map(row => [...row.cells].map(cell => cell.textContent))")

    def click(self, selector):
        self.evaluate(f"{element(selector)}.click()")

    def enter(self, selector, value):
        self.shows(selector)
        self.evaluate(f"{element(selector)}.value = {json.dumps(value)};"
                      f"{element(selector)}.dispatchEvent(new Event('input', {{bubbles: true}}))")

    def hover(self, selector, across, down):
        box = self.evaluate(f"{element(selector)}.scrollIntoView();"
                            f"{element(selector)}.getBoundingClientRect().toJSON()")
        self.call("Input.dispatchMouseEvent", type="mouseMoved",
                  x=box["x"] + across * box["width"], y=box["y"] + down * box["height"])

    def check(self, stage):
        if "SCREENSHOTS" in os.environ:
            self.screenshot(Path(os.environ["SCREENSHOTS"], f"{stage}.png"))
        assert not self.evaluate("document.images.length"), "text became markup"
        assert not self.evaluate(f"{element('main')}.innerHTML.match(/.{{0,80}}(NaN|undefined|Infinity)/)"), stage
        self.wait("document.documentElement.scrollWidth <= innerWidth")
        assert not self.errors, self.errors


def live_run(page, place):
    dashboard, nodes = train(place, MARKUP, ["a", "b", "c"], token=TOKEN)
    url = f"http://{dashboard.address}/"
    page.open(url)
    page.enter("#token", "not the right token")
    page.click("#login button")
    page.shows("#notice", "not correct")
    page.check("login")
    page.enter("#token", TOKEN)
    page.click("#login button")
    page.shows("#name", MARKUP)
    page.open(url)  # the tab remembers the token
    for panel in ("#loss .curve", "#accuracy .curve", "#throughput .curve", ".heat-5", "#split .bar", "#advice"):
        page.shows(panel)
    page.shows("#link-peak", "Highest")
    assert [row[0] for row in page.rows("#nodes")] == ["a", "b", "c"]
    page.check("running")

    nodes[1].kill()
    page.shows("#nodes tr:nth-child(2)", "lost")
    page.shows("#events", "lost node=b")
    page.wait(f"{element('#tiles .value')}.textContent.replaceAll(',', '') > {dashboard.status()['step']}")
    page.check("node-killed")

    dashboard.process.terminate()
    e2e.finish(dashboard.process, 4)
    page.shows("#notice", "was stopped")
    page.shows("#tiles .value", f"{place.summary(MARKUP)['steps']:,}")
    page.resize(360, 2300, "dark")
    page.check("stopped-narrow-dark")
    page.resize(1366, 900)

    service = Dashboard(place, "serve", "--standalone", 0, address=dashboard.address)
    page.shows("#tiles", "Uptime")  # it reconnects by itself
    service.process.kill()
    page.shows("#notice", "Connection lost")
    page.check("disconnected")
    assert {name for name in page.urls if name != "data:,"} == {url, f"{url}status/stream"}


def open_report(page, place, *dirs):
    e2e.finish(place.coordinator("report", *dirs, "-o", "r.html"))
    page.urls.clear()
    page.open((place.path / "r.html").as_uri())
    assert set(page.urls) <= {(place.path / "r.html").as_uri(), "data:,"}


def comparison(page, place):
    shutil.copytree(RELEASED / "finished/nesterov_cnn", place.path / "released")
    place.train("short", "--standalone", 0)
    dirs = [MARKUP, "released", "short"]
    open_report(page, place, *dirs)
    assert page.rows("#runs-head") == [["Run", *dirs]]
    table = {row[0]: row[1:] for row in page.rows("#runs")}
    assert table["Weights"] == [place.summary(name)["weights_xxh3"] for name in dirs]
    assert table["train.epochs"][::2] == [str(e2e.ENDLESS), "2"]
    assert "model.loss" not in table
    assert page.evaluate("document.querySelectorAll('#loss .curve').length") == 3
    page.enter("#run", "1")
    page.shows("#nodes-note", "No node")
    page.click("#log-scale")
    page.resize(1366, 1700, "dark")
    page.check("comparison")
    page.resize(1366, 900)


def known_values(page, place):
    path = place.path / "short/status.json"
    status = json.loads(path.read_text())
    nodes = [{"id": i, "name": name, "state": "active", "gflops": gflops, "rtt_s": rtt, "resident_bytes": 3 << 19}
             for i, name, gflops, rtt in ((1, "n10", 30, 0.0002), (2, "n9", 10, 0.0009996), (3, MARKUP, 31, 0.05))]
    nodes[0] |= {"card": MARKUP, "card_used_bytes": 1 << 29, "card_memory_bytes": 1 << 33, "card_load": 0.75}
    path.write_text(json.dumps(status | {
        "nodes": nodes, "links": [[1, 2, 0.004, 0.05, 2e6]], "bottleneck": {"text": MARKUP},
        "curves": {"loss": [[1000, 2, 2, 2], [2000, 0.5, 0.25, 0.75]]},
        "events": [{"time": 0, "text": MARKUP}, {"time": 1, "text": "other"}]}))
    open_report(page, place, "short")
    page.shows("#advice", MARKUP)
    page.click("#by-gflops")
    assert page.rows("#nodes") == [["n9", "ended", "▼ 10", "1.5 MiB", "1 ms"],
                                   ["n10", "ended", "30", "1.5 MiB", "200 µs"],
                                   [MARKUP, "ended", "31", "1.5 MiB", "▲ 50 ms"]]
    assert page.rows("#cards") == [["n10", MARKUP, "512 MiB", "8 GiB", "75%"]]
    page.enter("#event-filter", "IMG")
    assert [row[1] for row in page.rows("#events")] == [MARKUP]
    page.hover("#loss svg", 0.95, 0.5)
    page.shows("#tooltip", "step 2,000training: 0.5 (0.25 to 0.75)")
    page.evaluate(f"{element('#loss svg')}.focus()")
    for _ in range(2):
        page.call("Input.dispatchKeyEvent", type="keyDown", key="ArrowRight")
    page.shows("#tooltip", "step 1,000training: 2")
    page.hover("#link-matrix", 0.67, 0.87)
    page.shows("#tooltip", "n10 → n9Round trip: 4 msPacket loss: 5%Goodput: 2 MB/s")
    page.check("known-values")

    path.write_text(json.dumps(status | {
        "nodes": [None, 5, {"name": 7, "gflops": "x"}], "links": [[], [0, 9]], "split": 1, "bottleneck": None,
        "curves": {"loss": [[1, 0, 0, 0], [2, None]], "throughput": "x"}, "events": [{"time": 1e300}], "loss": {}}))
    open_report(page, place, "short")
    page.click("#log-scale")
    page.shows("#throughput", "No measurements")
    page.check("damaged")


def main():
    if not shutil.which("chromium"):
        sys.exit(77)
    with e2e.Place() as place, Page() as page:
        for stage in (live_run, comparison, known_values):
            stage(page, place)


if __name__ == "__main__":
    main()
