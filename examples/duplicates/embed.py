# SPDX-License-Identifier: MIT
"""Embeds each line of a text file, for `gradwire nearest`. See docs/guide/nearest.md."""

import argparse

import pyarrow
import pyarrow.parquet
from sentence_transformers import SentenceTransformer

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("sentences", help="a UTF-8 file with one sentence on each line")
parser.add_argument("output", help="the Parquet file to write, with one record for each line")
parser.add_argument("--model", default="sentence-transformers/all-MiniLM-L6-v2", help="a name on the Hub, or a folder")
options = parser.parse_args()

with open(options.sentences, encoding="utf-8-sig") as file:
    sentences = [line.strip() for line in file]
embeddings = SentenceTransformer(options.model).encode(sentences, show_progress_bar=True)
pyarrow.parquet.write_table(pyarrow.table({"sentence": sentences, "embedding": list(embeddings)}), options.output)
