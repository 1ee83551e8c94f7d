# SPDX-License-Identifier: MIT
"""The guide's commands remove the environment and its links, and nothing else under the prefix."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "e2e"))
import manual


class Uninstall(unittest.TestCase):
    def test_other_files_and_links_stay(self):
        prefix = Path(self.enterContext(tempfile.TemporaryDirectory()), "my prefix")
        for name in ("bin/gradwire", "share/man/man1/gradwire.1"):
            link, target = prefix / name, prefix / "lib/gradwire-env" / name
            for path in (link, target):
                path.parent.mkdir(parents=True)
            target.touch()
            link.symlink_to(target)
        (prefix / "bin/gradwire-node").touch()
        (prefix / "bin/other").symlink_to("gradwire-node")

        changes = {r"\$prefix": str(prefix)}
        subprocess.run(manual.command("install", "find", changes), check=True)
        subprocess.run(manual.command("install", "rm", changes), check=True)
        left = [path.name for path in prefix.rglob("*") if not path.is_dir()]
        self.assertCountEqual(left, ["gradwire-node", "other"])


if __name__ == "__main__":
    unittest.main()
