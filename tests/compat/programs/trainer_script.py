# SPDX-License-Identifier: MIT
"""A Trainer script.  Its text names its checkpoint directory, so the case runs a copy in fixtures/."""
import json
import os
import signal
import sys
from pathlib import Path

from gradwire.transformers import make_elastic
from transformers import AutoModelForCausalLM, Trainer, TrainerCallback, TrainingArguments

steps_taken = []


class Steps(TrainerCallback):
    def on_step_end(self, args, state, control, **_):
        steps_taken.append(state.global_step)
        if str(state.global_step) == os.environ.get("STOP"):
            signal.raise_signal(signal.SIGTERM)


model = AutoModelForCausalLM.from_pretrained(sys.argv[1])
model.model.layers.requires_grad_(False)
rows = [[(row * place + row + place * place) % 16 for place in range(8)] for row in range(14)]
arguments = TrainingArguments("out", num_train_epochs=3, per_device_train_batch_size=2, gradient_accumulation_steps=2,
                              learning_rate=0.02, optim="adamw_torch", adam_epsilon=1e-3, warmup_steps=2,
                              logging_steps=2, save_strategy="no", report_to=[], disable_tqdm=True, use_cpu=True)
trainer = Trainer(model, arguments, train_dataset=[{"input_ids": row, "labels": row} for row in rows],
                  callbacks=[Steps()])
make_elastic(trainer).train()
trainer.save_model()
logged = [[entry["step"], entry["epoch"]] for entry in trainer.state.log_history]
Path("result.json").write_text(json.dumps({"steps_taken": steps_taken, "logged": logged}))
