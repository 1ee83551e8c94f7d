# SPDX-License-Identifier: MIT
"""TRL's SFTTrainer with the defaults of `gradwire finetune`: trl_peer.py MICRO_BATCH DTYPE trains on chats.jsonl."""
import json
import os
import sys
from pathlib import Path
from typing import Any

import datasets
import peft
import trl
from chats import MODEL, Chat

BATCH = 8
_TRAINED_SHARE = 0.95  # Gradwire holds the rest out


def trainer_for(chats: list[Chat], micro_batch: int, out: str, model: str = MODEL, dtype: str = "float32") -> Any:
    """Recomputation is off, which is faster than TRL's default. Its packing needs flash attention, and so a GPU."""
    machines = int(os.environ.get("WORLD_SIZE", 1))
    ddp: dict[str, Any] = {"ddp_backend": "gloo", "ddp_find_unused_parameters": False} if machines > 1 else {}
    config = trl.SFTConfig(out, per_device_train_batch_size=micro_batch, num_train_epochs=1, learning_rate=5e-4,
                           gradient_accumulation_steps=BATCH // micro_batch // machines, warmup_steps=0.05,
                           gradient_checkpointing=False, use_cpu=True, model_init_kwargs={"dtype": dtype},
                           bf16=dtype == "bfloat16", save_strategy="no", report_to=[], **ddp)
    assert config.world_size == machines
    lora = peft.LoraConfig(task_type="CAUSAL_LM", r=8, lora_alpha=16, target_modules="all-linear")
    records = datasets.Dataset.from_list([{"prompt": chat[:-1], "completion": chat[-1:]} for chat in chats])
    return trl.SFTTrainer(model, config, peft_config=lora, train_dataset=records)


def main() -> None:
    with Path("chats.jsonl").open() as file:
        chats = [json.loads(line)["messages"] for line in file]
    trainer = trainer_for(chats[:round(_TRAINED_SHARE * len(chats))], int(sys.argv[1]), "out", dtype=sys.argv[2])
    # All machines have the base model, which DDP would otherwise broadcast.
    frozen = [name for name, parameter in trainer.model.named_parameters() if not parameter.requires_grad]
    trainer.model._ddp_params_and_buffers_to_ignore = frozen
    trainer.train()
    trainer.save_model("out/adapter")


if __name__ == "__main__":
    main()
