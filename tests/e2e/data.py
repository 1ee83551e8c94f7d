#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""What goes into a network: file formats, and what is wrong with a file."""
from gradwire import *  # noqa: F403

PIXELS = SIDE * SIDE


def read_set(place, name):
    """The bytes of the images, and the labels."""
    images = gzip.open(place.path / f"{name}-images.gz").read()[16:]
    return images, gzip.open(place.path / f"{name}-labels.gz").read()[8:]


def write_npy(path, kind, shape, data, fortran=False):
    head = f"{{'descr': '{kind}', 'fortran_order': {fortran}, 'shape': {shape}, }}"
    head += " " * (-(len(head) + 11) % 64) + "\n"
    path.write_bytes(b"\x93NUMPY\1\0" + struct.pack("<H", len(head)) + head.encode() + data)


def write_table(path, images, labels, separator=","):
    lines = [separator.join(["the class"] + [f"p{i}" for i in range(PIXELS)])]
    for i, label in enumerate(labels):
        lines.append(separator.join(map(str, (label, *images[i * PIXELS:(i + 1) * PIXELS]))))
    path.write_text("\n".join(lines) + "\n")


def other_formats(place):
    """The place's samples again, by name of the format: data.train and data.test."""
    formats = {name: {} for name in ("idx", "npy", "fortran", "csv", "tsv")}
    for name in ("train", "test"):
        images, labels = read_set(place, name)
        count = len(labels)
        write_idx(place.path / f"{name}-images", (count, SIDE, SIDE), images)
        write_npy(place.path / f"{name}.npy", "|u1", (count, SIDE, SIDE), images)
        write_npy(place.path / f"{name}-y.npy", "<i8", (count,), struct.pack(f"<{count}q", *labels))
        turned = b"".join(images[pixel::PIXELS] for pixel in range(PIXELS))
        write_npy(place.path / f"{name}-f.npy", "<f8", (count, PIXELS),
                  struct.pack(f"<{len(turned)}d", *turned), fortran=True)
        write_table(place.path / f"{name}.csv", images, labels)
        write_table(place.path / f"{name}.tsv", images, labels, "\t")
        formats["idx"][name] = {"images": f"{name}-images", "labels": f"{name}-labels.gz"}
        formats["npy"][name] = {"images": f"{name}.npy", "labels": f"{name}-y.npy"}
        formats["fortran"][name] = {"images": f"{name}-f.npy", "labels": f"{name}-labels.gz"}
        formats["csv"][name] = {"table": f"{name}.csv", "label": "the class"}
        formats["tsv"][name] = {"table": f"{name}.tsv", "label": "first"}
    return formats


def formats_are_one_curve():
    """The same numbers train the same weights, whatever they were written as."""
    with Place(epochs=1) as place:
        place.train("gzip", "--standalone", 0)
        for name, data in other_formats(place).items():
            place.config["data"] = {**data, "normalize": {"scale": 1 / 255}}
            place.write()
            place.train(name, "--standalone", 2 if name in ("npy", "csv") else 0)
            check(place.hash(name) == place.hash("gzip"), f"{name}: other weights")
            check(place.summary(name)["test_accuracy"] == place.summary("gzip")["test_accuracy"],
                  f"{name}: another accuracy")


def augmented_images_are_one_curve():
    """Moved and mirrored images train the same weights on any nodes, and others than unmoved ones."""
    with Place(train=601) as place:
        place.config["model"]["input"] = [SIDE, SIDE]
        place.write()
        place.train("still", "--standalone", 0)
        place.config["data"]["augment"] = {"shift": 1, "flip": 0.5}
        place.write()
        for strategy in ("sync", "local"):
            outs = [f"{strategy}{nodes}" for nodes in (0, 2, 3)]
            for out in outs:
                place.train(out, "--standalone", out[-1], "--set", f"train.strategy={strategy}")
            check(len({place.hash(out) for out in outs}) == 1, f"{strategy}: weights differ")
        check(place.hash("sync0") != place.hash("still"), "nothing was moved")
        out = finish(place.coordinator("eval", "sync0/model.safetensors", "run.json", "--json"))[0]
        place.config["data"].pop("augment")
        place.write()
        check(finish(place.coordinator("eval", "sync0/model.safetensors", "run.json", "--json"))[0]
              == out, "test images are moved, too")


def read_outputs(path):
    """A row of floats for each sample."""
    data = path.read_bytes()
    rows, cols = map(int, re.search(rb"'shape': \((\d+), (\d+)\)", data).groups())
    floats = struct.unpack(f"<{rows * cols}f", data[-4 * rows * cols:])
    return [floats[i * cols:(i + 1) * cols] for i in range(rows)]


def evaluation():
    """Every figure of eval is what its --predictions come to, with any number of threads."""
    with Place(test=2003) as place:
        labels = list(read_set(place, "test")[1])
        for classes in (CLASSES, 12, 1001):
            place.config["model"]["layers"][-1] = {"dense": classes}
            place.write()
            place.train(f"n{classes}", "--standalone", 0, "--set", "train.epochs=1")

            def evaluate(*words, expect=0, model=f"n{classes}/model.safetensors"):
                return finish(place.coordinator("eval", model, "run.json", *words), expect)

            said = evaluate("--json", "--threads", 3, "--predictions", "out.npy")[0]
            check(said == evaluate("--json", "--threads", 1)[0], "threads change the figures")
            said, rows = json.loads(said), read_outputs(place.path / "out.npy")
            order = [sorted(range(classes), key=lambda i, row=row: (-row[i], i)) for row in rows]
            matrix = [[0] * classes for _ in range(classes)]
            for label, places in zip(labels, order):
                matrix[label][places[0]] += 1
            right = [matrix[i][i] for i in range(classes)]
            check(said["correct"] == sum(right) and said["samples"] == 2003, f"{said}")
            check(said["test_accuracy"] == place.summary(f"n{classes}")["test_accuracy"], f"{said}")
            for i, recall in enumerate(said["recall"]):
                check(abs(recall - right[i] / labels.count(i)) < 1e-6 if i in labels
                      else recall is None, f"{i}: {said['recall']}")
            check(said.get("confusion", matrix) == matrix, "another matrix")
            check(("confusion" in said) == (classes <= 1000), f"{said.keys()}")
            top = sum(label in places[:5] for label, places in zip(labels, order))
            check(said.get("top5_accuracy") == (round(top / 2003, 6) if classes > 5 else None),
                  f"{said.get('top5_accuracy')} {top}")
            table = evaluate()[0]
            check(f"({sum(right)} of 2003)" in table and len(table.splitlines()) >= classes, table)
            check(("as 4" in table) == (classes <= 20), table)
        for file in place.path.glob("train-*"):
            file.unlink()
        check(evaluate()[0] == table, "without the training samples it says something else")
        one_line(evaluate("--predictions", "none/out.npy", expect=1)[1], r"none/out\.npy: ", "No such")
        one_line(evaluate(model="out.npy", expect=2)[1], r"out\.npy")
        os.link(place.path / "test-images.gz", place.path / "alias")
        for file in ("n1001/model.safetensors", "run.json", "test-labels.gz", "alias"):
            before = (place.path / file).read_bytes()
            one_line(evaluate("--predictions", file, expect=2)[1],
                     f"--predictions {file}: would replace ")
            check((place.path / file).read_bytes() == before, f"{file} is lost")
        del place.config["data"]["test"]
        place.write()
        one_line(evaluate(expect=2)[1], r"data\.test: eval needs test data")
        # Samples that have no labels: the same outputs, and no figures.
        images = read_set(place, "test")[0]
        rows = [",".join(map(str, images[i:i + PIXELS])) for i in range(0, len(images), PIXELS)]
        (place.path / "new.csv").write_text("\n".join(rows) + "\n")
        place.config["data"]["normalize"] = {"scale": 1 / 255}
        place.write()
        for file in ("test-images.gz", "new.csv"):
            said = evaluate("--samples", file, "--predictions", "new.npy", "--json")[0]
            check(json.loads(said) == {"samples": 2003}, said)
            check((place.path / "new.npy").read_bytes() == (place.path / "out.npy").read_bytes(), file)
        one_line(evaluate("--samples", "new.csv", expect=2)[1], "needs --predictions")
        (place.path / "new.csv").write_text("1,2\n")
        one_line(evaluate("--samples", "new.csv", "--predictions", "new.npy", expect=2)[1],
                 r"new\.csv: a sample has 2 values, but model.input has 100$")


def predicted_in_c():
    """examples/predict.c sees in new samples what eval does, normalized as they were in training."""
    with Place() as place:
        place.config["data"]["normalize"] = {"scale": 0.01, "mean": 1.2, "deviation": 0.7}
        place.write()
        place.train("a", "--standalone", 0)
        finish(place.coordinator("eval", "a", "run.json", "--predictions", "out.npy"))
        classes = [row.index(max(row)) for row in read_outputs(place.path / "out.npy")]
        check(len(set(classes)) == CLASSES, f"only {set(classes)}")
        predict = BIN.parent / "bin-tests" / "predict"
        said = finish(place.start(predict, "a", "test-images.gz"))[0]
        check(list(map(int, said.split())) == classes, said)
        for words, error in ((("none", "test-images.gz"), "none/config.json: "),
                             (("a", "none"), "none: "), (("a", "out.npy"), "but model.input has 100")):
            check(error in finish(place.start(predict, *words), expect=1)[1], error)


def floats_travel():
    """Nodes that have no table get its samples; one finds it in --data."""
    with Place(epochs=1) as place:
        place.config["data"] = other_formats(place)["csv"] | {"standardize": False}
        place.write()
        place.train("b", "--standalone", 0)
        scale = json.loads((place.path / "b/config.json").read_text())["data"]["normalize"]["scale"]
        check(scale == 1, f"floats are scaled by {scale}")
        port = free_port()
        run = place.coordinator("train", "run.json", "--out", "a", "--nodes", 2, *ALL_NODES, "--listen",
                                f"127.0.0.1:{port}")
        wait_for(run, "0/2 nodes joined")
        elsewhere = place.path / "elsewhere"
        elsewhere.mkdir()
        for name in ("train.csv", "test.csv"):
            (place.path / name).rename(elsewhere / name)
        nodes = [place.node(port, "--name", "poor"),
                 place.node(port, "--name", "rich", "--data", elsewhere)]
        for process in (run, *nodes):
            finish(process)
        check(place.hash("a") == place.hash("b"), "other weights")
        table = (place.path / "a" / "nodes.csv").read_text().splitlines()
        found = {row.split(",")[0]: dict(zip(table[0].split(","), row.split(",")))["train_data"]
                 for row in table[1:]}
        check(found == {"poor": "sent", "rich": "own"}, str(found))


def a_file_that_gets_shorter():
    """Mapped files end a process where they end: here and on a node, with a line that says so."""
    with Place(epochs=100000) as place:
        images = read_set(place, "train")[0]
        for remote in (False, True):
            write_idx(place.path / "train-images", (600, SIDE, SIDE), images)
            place.config["data"]["train"]["images"] = "train-images"
            place.write()
            out = "remote" if remote else "here"
            port = free_port()
            where = ("--listen", f"127.0.0.1:{port}") if remote else ("--standalone", 0)
            victim = place.coordinator("train", "run.json", "--out", out, *where)
            if remote:
                victim = place.node(port)
            log = place.path / out / "run.jsonl"
            wait_until(lambda: log.exists() and log.read_text().count("\n") >= 5, "five steps")
            os.truncate(place.path / "train-images", 0)
            one_line(finish(victim, expect=2)[1], "a data file was truncated")


def write_mapped(place, *folders):
    """Writes the training images without compression into each folder, and configures the first."""
    for folder in folders:
        (place.path / folder).mkdir(exist_ok=True)
        write_idx(place.path / folder / "images", (600, SIDE, SIDE), read_set(place, "train")[0])
        (place.path / folder / "train-labels.gz").write_bytes((place.path / "train-labels.gz").read_bytes())
    place.config["data"]["train"]["images"] = f"{folders[0]}/images"
    place.write()


def overwrite(path):
    """Changes the last 500 images, but not the file's inode, length or modification time."""
    before = path.stat()
    with path.open("r+b") as file:
        file.seek(-500 * PIXELS, os.SEEK_END)
        file.write(bytes(500 * PIXELS))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def a_file_that_changes_between_jobs():
    """Each job names a new copy of the same data, after the copy that the waiting node has used was spoiled."""
    with Place() as place:
        port = free_port()
        place.node(port, "--stay")
        for job, spoil in enumerate((overwrite, lambda path: os.truncate(path, 0), os.remove)):
            write_mapped(place, f"copy{job}")
            place.train(f"job{job}", "--listen", f"127.0.0.1:{port}")
            check(place.hash(f"job{job}") == place.hash("job0"), f"job {job} has different weights")
            spoil(place.path / f"copy{job}/images")


def a_file_that_changes_in_a_job():
    """The process that maps the file ends, and the run reaches the right weights once it has the right data."""
    with Place(epochs=100000) as place:
        write_mapped(place, "host", "node")

        # The coordinator must not send changed samples, which the node would keep under the old digest.
        run, port = listen(place, "sent", 1)
        overwrite(place.path / "host/images")
        place.node(port)
        one_line(finish(run, expect=2)[1], "host/images: was modified while in use")

        write_mapped(place, "host")
        run, port = listen(place, "own", 1)
        node = place.node(port, "--data", "node")
        steps_done(place, "own", 5)
        overwrite(place.path / "node/images")
        one_line(finish(node, expect=2)[1], "node/images: was modified while in use")
        place.node(port, "--data", "node")
        more_steps(place, "own")
        stop_and_compare(place, run, "own")


def b19_b20_bad_files():
    """One line that names the file and what is wrong with it, code 2, and nothing was started."""
    with Place() as place:
        formats = other_formats(place)
        good = (place.path / "train.npy").read_bytes()
        table = (place.path / "train.csv").read_text().splitlines(keepends=True)

        def expect(data, *parts):
            place.config["data"] = {**data, "normalize": {"scale": 1}}
            place.write()
            _, error = finish(place.coordinator("train", "run.json", "--out", "a"), expect=2)
            one_line(error, r"run\.json:\d+: data\.t", *parts)
            check(not (place.path / "a").exists(), "something was started")

        def expect_npy(data, *parts):
            (place.path / "bad.npy").write_bytes(data)
            expect({"train": {"images": "bad.npy", "labels": "train-y.npy"}}, r"bad\.npy: ", *parts)

        def expect_table(lines, *parts, label="the class"):
            (place.path / "bad.csv").write_text("".join(lines))
            expect({"train": {"table": "bad.csv", "label": label}}, r"bad\.csv", *parts)

        expect_npy(good[:-1], "truncated: 600 x 10 x 10 elements")
        expect_npy(good + b"x", "1 extra bytes")
        expect_npy(good.replace(b"|u1", b"<c8"), "dtype '<c8' is not supported")
        expect_npy(good.replace(b"(600,", b"(300,").replace(b" 10, 10)", b" 20, 10)"),
                   "300 samples, but 600 labels in")
        expect_npy((place.path / "train-y.npy").read_bytes(), "were they swapped")
        expect({"train": {**formats["npy"]["train"], "labels": "train.npy"}}, "swapped")
        images = {"images": "colours.npy", "labels": "train-y.npy"}
        place.config["model"]["input"] = [4, 5, 5]
        write_npy(place.path / "colours.npy", "|u1", (600, 5, 4, 5), good[-60000:])
        expect({"train": images}, r"\[5, 4, 5\], but model.input is \[4, 5, 5\]")
        for shape in ((600, 100), (600, 4, 25), (600, 4, 5, 5), (600, 1, 4, 5, 5)):
            write_npy(place.path / "colours.npy", "|u1", shape, good[-60000:])
            expect({"train": images, "test": formats["csv"]["test"]}, "data.test: its samples are .* floats")
        place.config["model"]["input"] = [100]
        expect_table(table[:5] + ["7" + table[5][1:]] + table[6:], ":6:1: '7' in column", "from 0 to 4")
        expect_table(table[:5] + [table[5][:-2] + "9e99\n"], r":6:\d+: '\d*e99' in column 'p99' is outside")
        expect_table(table[:5] + ["1,2\n"], r":6:1: the row has 2 fields")
        expect_table(table, "no column is named 'class'", label="class")
        expect_table([line.partition(",")[0] + ",1,2\n" for line in table[1:]],
                     "a sample has 2 values, but model.input has 100; every column but", label="first")
        expect({"train": formats["csv"]["train"], "test": formats["npy"]["test"]}, "uint8, but those of the training data")


if __name__ == "__main__":
    main({function.__name__: function for function in (
        formats_are_one_curve, augmented_images_are_one_curve, floats_travel, evaluation,
        predicted_in_c, a_file_that_gets_shorter, a_file_that_changes_between_jobs, a_file_that_changes_in_a_job,
        b19_b20_bad_files)})
