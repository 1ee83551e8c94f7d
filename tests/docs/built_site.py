# SPDX-License-Identifier: MIT
"""Checks the site in build/docs/html. `tools/docs --test` runs this."""

import ast
import html
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from urllib.parse import unquote, urldefrag, urljoin

ROOT = Path(__file__).resolve().parents[2]
SITE = ROOT / "build/docs/html"
sys.path += [str(ROOT / "tools/site"), str(ROOT / "tests/dashboard")]
from build_site import C_LIBRARIES, build  # noqa: E402
from chromium import Browser  # noqa: E402

CLIPPED_LABELS = """[...document.querySelectorAll('text')].filter(label => {
    const box = label.getBBox(), view = document.documentElement.viewBox.baseVal;
    return box.x < 0 || box.y < 0 || box.x + box.width > view.width || box.y + box.height > view.height;
}).map(label => label.textContent)"""


def ids_of(page):
    return set(re.findall(r' id="([^"]*)"', page.read_text()))


def words_of(text):
    return set(re.findall(r"\w+", text.lower()))


def headers():
    """Each with its page."""
    for library, folder in C_LIBRARIES.items():
        for header in (ROOT / folder).glob("*/*.h"):
            yield header, SITE / f"api/{library}/{header.name}.html"


class Contents(unittest.TestCase):
    def test_every_link_has_a_target(self):
        files = [path for path in SITE.rglob("*") if path.is_file()]
        ids = {path.as_uri(): {""} | (ids_of(path) if path.suffix == ".html" else set()) for path in files}
        self.assertGreater(len(ids), 100)
        for page in SITE.rglob("*.html"):
            for link in set(re.findall(r'<[^<>]* (?:href|src)="(?!https?:)([^"?]*)', page.read_text())):
                target, anchor = urldefrag(urljoin(page.as_uri(), link))
                self.assertIn(unquote(anchor), ids.get(target, ()), f"{page}: {link}")

    def test_every_function_that_gcc_sees_has_an_entry(self):
        includes = [f"-I{ROOT / folder}" for folder in C_LIBRARIES.values()]
        for header, page in headers():
            with tempfile.NamedTemporaryFile("r") as listing:
                subprocess.run(["gcc", *includes, "-fsyntax-only", "-aux-info", listing.name, header], check=True)
                names = re.findall(rf"{re.escape(str(header))}:.*?(\w+)(?: \(|;)", listing.read())
            self.assertTrue(names, header)
            self.assertEqual({f"c.{name}" for name in names} - ids_of(page), set())

    def test_no_word_of_a_comment_is_lost(self):
        for header, page in headers():
            _licence, *comments = re.findall(r"/\*.*?\*/", header.read_text(), re.S)
            shown = html.unescape(re.sub(r"<[^>]*>", " ", page.read_text()))
            self.assertEqual(words_of(" ".join(comments)) - words_of(shown), set(), header)

    def test_every_exported_python_name_has_an_entry(self):
        ids = set().union(*map(ids_of, SITE.glob("api/Python/*.html")))
        self.assertLessEqual({"gradwire.torch.Elastic.batches", "gradwire.sklearn.Regressor.save"}, ids)
        described = {name.rpartition(".")[2] for name in ids}
        for path in ROOT.glob("python/gradwire/**/*.py"):
            if not re.search(r"/_[a-z]", str(path.relative_to(ROOT))):
                for names in re.findall(r"(?ms)^__all__ = (\[.*?\])", path.read_text()):
                    self.assertEqual(set(ast.literal_eval(names)) - described, set(), path)


class PlantedFaults(unittest.TestCase):
    def faults(self, text):
        with tempfile.TemporaryDirectory() as name:
            root = Path(name)
            (root / "docs").mkdir()
            (root / "code.c").write_text("int x;\n")
            (root / "docs/README.md").write_text(f"# Index\n\n{text}\n")
            (root / "docs/a.md").write_text("# A\n\n## 1.2 The `part`\n")
            return build(root, root / "out", {})

    def test_sound_links_pass(self):
        self.assertEqual(self.faults("[a](a.md#12-the-part) [code](../code.c) `f[0](x)`"), "")

    def test_broken_links_fail(self):
        for link in ("[b](absent.md)", "![b](absent.svg)", "[b](../absent.c)", "[b](a.md#absent)", "[b](#absent)"):
            with self.subTest(link):
                self.assertIn("absent", self.faults(f"[a](a.md) {link}"))

    def test_an_unreachable_page_fails(self):
        self.assertIn("docs/a.md: no link leads", self.faults(""))


class InChromium(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.browser = cls.enterClassContext(Browser())

    def tearDown(self):
        self.assertEqual(self.browser.errors, [])
        self.assertEqual([url for url in self.browser.urls if not url.startswith(("file:", "data:"))], [])

    def test_search_finds_prose_and_both_references(self):
        for query, target in (
            ("selective+repeat", "docs/architecture.html"),
            ("rdt_dial", "socket.h.html#c.rdt_dial"),
            ("announce_backward", "#gradwire.torch.Elastic.announce_backward"),
        ):
            self.browser.open(f"{SITE.as_uri()}/search.html?q={query}")
            self.browser.wait(f"""document.querySelector('#search-results a[href*="{target}"]')""")

    def test_the_architecture_has_its_diagrams_and_fits_a_phone(self):
        self.browser.resize(400, 800)
        self.browser.open(f"{SITE.as_uri()}/docs/architecture.html")
        shown = self.browser.evaluate("[...document.images].filter(i => i.naturalWidth).length")
        self.assertEqual(shown, (ROOT / "docs/architecture.md").read_text().count("](diagrams/"))
        self.assertGreater(shown, 0)
        self.assertLessEqual(self.browser.evaluate("document.documentElement.scrollWidth"), 400)

    def test_no_label_leaves_its_diagram(self):
        for diagram in ROOT.glob("docs/diagrams/*.svg"):
            self.browser.open(diagram.as_uri())
            self.assertEqual(self.browser.evaluate(CLIPPED_LABELS), [], diagram)


if __name__ == "__main__":
    unittest.main()
