#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Compare `init` and `train` with scikit-learn's MLP on five stratified 80/20 splits of a table.

Neither side sees the test rows before it predicts them.  Needs scikit-learn and pandas.
"""
import argparse
import json
import pathlib
import statistics
import subprocess
import tempfile

import pandas as pd
from sklearn.compose import make_column_selector, make_column_transformer
from sklearn.impute import SimpleImputer
from sklearn.model_selection import train_test_split
from sklearn.neural_network import MLPClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler

COORDINATOR = pathlib.Path(__file__).resolve().parents[3] / "build/bin/gradwire-coordinator"
SPLITS = 5


def gradwire(train: pd.DataFrame, test: pd.DataFrame, label: str) -> tuple[float, list[str]]:
    """Returns the accuracy and the columns that init left out."""
    with tempfile.TemporaryDirectory() as directory:
        def run(*words: str) -> str:
            return subprocess.run([COORDINATOR, *words], cwd=directory, check=True, text=True,
                                  capture_output=True).stdout

        train.to_csv(f"{directory}/train.csv", index=False)
        test.to_csv(f"{directory}/test.csv", index=False)
        run("init", "train.csv", "--label", label)
        run("train", "run.json", "--standalone", "0", "--threads", "1", "--out", "run")
        score = json.loads(run("eval", "run", "run.json", "--json", "--set", "data.test.table=test.csv"))
        config = json.loads(pathlib.Path(directory, "run/config.json").read_text())
    return score["test_accuracy"], config["data"].get("columns", {}).get("drop", [])


def scikit_learn(train: pd.DataFrame, test: pd.DataFrame, label: str, drop: list[str]) -> float:
    columns = make_column_transformer(
        (make_pipeline(SimpleImputer(), StandardScaler()), make_column_selector(dtype_include="number")),
        (OneHotEncoder(handle_unknown="ignore"), make_column_selector(dtype_exclude="number")))
    model = make_pipeline(columns, MLPClassifier(max_iter=1000, random_state=0))
    model.fit(train.drop(columns=[label, *drop]), train[label])
    return float(model.score(test.drop(columns=[label, *drop]), test[label]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("table", help="a CSV file")
    parser.add_argument("label", nargs="?", help="default: the last column of a file without a header")
    args = parser.parse_args()
    table = pd.read_csv(args.table) if args.label else pd.read_csv(args.table, header=None).add_prefix("c")
    label = args.label or table.columns[-1]
    ours, theirs = [], []
    for seed in range(SPLITS):
        train, test = train_test_split(table, test_size=0.2, random_state=seed, stratify=table[label])
        accuracy, drop = gradwire(train, test, label)
        ours.append(accuracy)
        theirs.append(scikit_learn(train, test, label, drop))
    print(f"{args.table}: Gradwire {statistics.mean(ours):.1%}, scikit-learn {statistics.mean(theirs):.1%}")


if __name__ == "__main__":
    main()
