# SPDX-License-Identifier: MIT
"""Sphinx's settings for the site."""

from typing import Any

project = html_title = "Gradwire"
extensions = ["myst_parser"]
myst_heading_anchors = 6
smartquotes = False  # It would turn the two hyphens of an option into a dash.
highlight_language = "none"
# Examples are often fragments, which a strict lexer rejects.
suppress_warnings = ["misc.highlighting_failure"]
maximum_signature_line_length = 90
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_copy_source = False
html_show_copyright = False
html_theme_options = {"light_css_variables": {"code-font-size": "70%"}}  # A header's 100 columns fit.
html_show_search_summary = False  # A page that was opened from disk may not fetch the others.


def _omit_sidebar_of_files(_app: Any, page: str, _template: str, context: dict[str, Any], _tree: Any) -> None:
    """The sidebar takes most of a page's time, and about half of the pages only show a source file."""
    if page.startswith("files/"):
        context["toctree"] = lambda **_options: ""


def setup(app: Any) -> None:
    app.connect("html-page-context", _omit_sidebar_of_files, priority=0)  # before the theme
