# SPDX-License-Identifier: MIT
"""A study's report, CSV and figure, from made-up rows. What a user or a command supplied must stay text."""

import csv
import io
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tools/netem"))
import study_figure
import study_report
from study_plan import file_name_part
from study_results import Results

TEXTS = ("`touch ran`", "'\"; system 'touch ran", "a_b^{c}@d&e", "5%d %s", "\\n\\", "<b>é</b>", "=1+1")


def results(*rows):
    defaults = dict.fromkeys(("command", "run", "seed", "engine", "link", "directory", "output"), "")
    defaults |= {"trace": "t", "metric": "1", "status": "0"}
    columns = {name: name for name in ("trace", "command", "metric", "output")}
    return Results("trace", [defaults | row for row in rows], columns, {"metric": "speed"}, [("Runs", "some")])


class Tables(unittest.TestCase):
    def test_a_spreadsheet_runs_nothing(self):
        formulas, others = ["=1+1", "@a", "+a", "-1+1", " =a", "'=a"], ["-1.5", 'a,"b"', "'a"]
        rows = [{"command": text, "output": text, "metric": "-1e3"} for text in formulas + others]
        found = list(csv.DictReader(io.StringIO(study_report.as_csv(results(*rows)))))
        for column in ("command", "output"):
            self.assertEqual([row[column] for row in found], [f"'{text}" for text in formulas] + others)
        self.assertEqual(found[0]["metric"], "-1e3")
        read_back = study_report.from_csv(study_report.as_csv(results(*rows)))
        self.assertEqual([row["output"] for row in read_back], formulas + others)

    def test_markdown_interprets_nothing(self):
        for text, cell in (
            ("TCP, tuned", "TCP, tuned"),
            ("<b>*a*</b>", "`<b>*a*</b>`"),
            ("www.example.org", "`www.example.org`"),
            ("`a``|", "``` `a``\\| ```"),
            ("a\n# b\x1b\udcff", "`a\\n# b\\x1b\\udcff`"),
        ):
            found = results({"command": text, "output": text}, {"command": text, "output": text})
            self.assertEqual(study_report.as_markdown(found, []).count(f" {cell} |"), 5, text)

    def test_directories_differ_and_stay_inside(self):
        parts = [file_name_part(text) for text in ("a/b", "a b", "a-b", "a_b", "../b", "a" * 300, "a" * 301)]
        self.assertEqual(len(set(parts)), len(parts))
        self.assertTrue(all(re.fullmatch("[^/_]{1,50}", part) for part in parts), parts)


class Figure(unittest.TestCase):
    def drawn_texts(self, found, name="out"):
        """Draws it as SVG, whose texts can be read back."""
        script = study_figure.script(found, name).replace("pngcairo", "svg")
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["gnuplot"], input=script, text=True, cwd=folder, check=True)
            self.assertEqual([path.name for path in Path(folder).iterdir()], [name])
            elements = ElementTree.parse(Path(folder, name)).findall(".//{*}text")
        return ["".join(element.itertext()).strip() for element in elements]

    def test_gnuplot_interprets_nothing(self):
        for text in TEXTS:
            found = results({"command": text, "trace": text})
            found.measures, found.facts = {"metric": text}, [("On node 0", text)]
            drawn = self.drawn_texts(found)
            self.assertEqual(drawn.count(text), 3, drawn)
            self.assertIn(f"On node 0: {text}", drawn)

    def test_the_svg_shows_xml_as_text(self):
        for text in "</text><b>&amp;", "a&#xZ &#x41;", "x]]>y":
            found = results({"command": text, "trace": text})
            found.measures = {"metric": text}
            self.assertEqual(self.drawn_texts(found, "out.svg").count(text), 3, text)

    def test_the_spread_is_of_the_runs_that_succeeded(self):
        rows = [{"metric": "1"}, {"metric": "2"}, {"metric": "9"}, {"metric": "50", "status": "1"}, {"metric": ""}]
        bar, line, dots = "0.0 2.0", "0.0 1.0 0 8.0", "0.0 1.0\n0.0 2.0\n0.0 9.0"
        self.assertIn(f"\n{bar}\ne\n{line}\ne\n{dots}\ne\n", study_figure.script(results(*rows), "out"))
        self.assertIn("1 failed, 1 without a number", self.drawn_texts(results(*rows)))
        self.assertLess({"1 failed", "broken"}, set(self.drawn_texts(results({"command": "broken", "status": "1"}))))


if __name__ == "__main__":
    unittest.main()
