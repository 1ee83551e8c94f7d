# SPDX-License-Identifier: MIT
"""A script for `gradwire run`.  Its text names its checkpoint directory, so the case runs a copy in fixtures/."""
import json
import os
import signal
import sys
import time
from pathlib import Path

import torch
from gradwire.torch import Elastic

samples = torch.tensor(json.loads(Path(sys.argv[1]).read_text()))
model = torch.nn.ParameterList([torch.zeros(2)])
optimizer = torch.optim.SGD(model.parameters(), lr=0.5, momentum=0.5)
notes = {"was_interrupted": "STOP" in os.environ}
with Elastic(model, optimizer, mode="sync", state={"notes": notes}, progress=False) as run:
    has_resumed = run.steps > 0
    for batch in run.batches(samples, batch=2, micro_batch=1, epochs=2):
        (model[0] * batch).sum().backward()
        if run.step() and str(run.steps) == os.environ.get("STOP"):
            os.kill(os.getppid(), signal.SIGTERM)
            time.sleep(2)  # for the command to pass the signal on
result = {"has_resumed": has_resumed, "steps": run.steps, "weights": model[0].tolist(), **notes}
Path("result.json").write_text(json.dumps(result))
