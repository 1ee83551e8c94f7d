# SPDX-License-Identifier: MIT
"""Shows the host's user those of the coordinator's JSON notes that concern them."""
from pathlib import Path

from ..._coordinator import parse_event
from ..._terminal import log

_SHOWN = ("dashboard", "refused", "standby", "summary", "warning")


class Notes:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.has_begun = False
        self.has_had_member = False
        self.last = ""  # after a failure, this is the coordinator's error message
        self._offset = 0

    def show_new(self) -> None:
        with self.path.open("rb") as file:
            file.seek(self._offset)
            lines = [line for line in file if line.endswith(b"\n")]
        for line in lines:
            self._offset += len(line)
            self.has_begun = True
            text = line.decode(errors="replace").strip()
            fields = parse_event(text) or {"note": text}
            self.last = fields.get("note") or self.last
            self.has_had_member = self.has_had_member or fields.get("event") == "joined"
            if fields.get("event") in _SHOWN:
                log(fields["note"])
