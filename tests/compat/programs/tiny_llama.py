# SPDX-License-Identifier: MIT
"""usage: tiny_llama.py DIRECTORY WORD...

Saves a random model with a tokenizer for these words, and prints its size.  Only recording uses it.
"""
import sys

import tokenizers
import torch
from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast

TEMPLATE = ("{% for message in messages %}<s> {{ message.role }} {{ message.content }}</s>{% endfor %}"
            "{% if add_generation_prompt %}<s> assistant {% endif %}")

directory, *words = sys.argv[1:]
vocabulary = {word: token for token, word in enumerate(["<unk>", "<s>", "</s>", "user", "assistant", *words])}
core = tokenizers.Tokenizer(tokenizers.models.WordLevel(vocabulary, "<unk>"))
core.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
tokenizer = PreTrainedTokenizerFast(tokenizer_object=core, unk_token="<unk>", bos_token="<s>", eos_token="</s>",
                                    chat_template=TEMPLATE)
tokenizer.save_pretrained(directory)

torch.manual_seed(0)
# Large weights keep the logits apart, so that rounding does not change a greedy answer.
config = LlamaConfig(vocab_size=len(vocabulary), hidden_size=8, intermediate_size=16, num_hidden_layers=2,
                     num_attention_heads=2, max_position_embeddings=24, initializer_range=0.3)
model = LlamaForCausalLM(config)
model.save_pretrained(directory)
print(model.num_parameters())
