# SPDX-License-Identifier: MIT
"""build_site.py OUT: writes Sphinx's input to OUT/source, and the site to OUT/html. tools/docs runs it."""

import shutil
import subprocess
import sys
from pathlib import Path

import c_reference
import python_reference
from pages import Pages, toctree

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
C_LIBRARIES = {"librdt": "rdt/include", "libgradwire": "lib/include", "libnn": "nn/include"}


def references() -> dict[str, dict[str, str]]:
    """For each library, the text of its pages by name."""
    libraries = {"Python": python_reference.pages(ROOT / "python")}
    for library, folder in C_LIBRARIES.items():
        headers = sorted((ROOT / folder).glob("*/*.h"))
        libraries[library] = {header.name: c_reference.page(header) for header in headers}
    return libraries


def build(root: Path, out: Path, libraries: dict[str, dict[str, str]]) -> str:
    """Returns the faults, one on each line, or an empty string."""
    source, html = out / "source", out / "html"
    for folder in (source, html):
        if folder.exists():
            shutil.rmtree(folder)

    pages = Pages(root, source)
    for library, texts in libraries.items():
        pages.write(Path("api", library, "index.md"), f"# {library}\n" + toctree(texts, ":maxdepth: 1"))
        for name, text in texts.items():
            pages.write(Path("api", library, f"{name}.md"), text)
    pages.collect(toctree((f"api/{library}/index" for library in libraries), ":maxdepth: 1", ":caption: API reference"))
    if pages.faults:
        return "\n".join(pages.faults)

    options = ["--quiet", "--fail-on-warning", f"--conf-dir={HERE}", f"--doctree-dir={source}/.doctrees"]
    sphinx = subprocess.run([sys.executable, "-m", "sphinx", *options, source, html], stderr=subprocess.PIPE, text=True)
    return f"{sphinx.stderr}Sphinx exited with {sphinx.returncode}" if sphinx.returncode else ""


if __name__ == "__main__":
    sys.exit(build(ROOT, Path(sys.argv[1]), references()) or 0)
