# SPDX-License-Identifier: MIT
"""Rows, CSV and images as request bodies, empty batches and absolute targets. `predict` is the oracle."""
import contextlib
import csv
import io
import json
import random

import numpy as np
from PIL import Image
from service import Service, e2e, main

ROWS, PHOTOS = "/v2/models/rows/infer", "/v2/models/photos/infer"
TOWNS = ['Zürich, "old"', "Oslo", "Rio"]
CLASSES = ["=SUM(A1)", 'a,"b"']
NEW = [{"BMI": 21.5, "town": TOWNS[0], "inputs": 1}, {"inputs": 0, "town": "Rio", "BMI": None},
       {"town": "Nö\r\nX-Injected: 1", "inputs": 1, "BMI": 24}]


def as_csv(rows, **dialect):
    out = io.StringIO()
    writer = csv.DictWriter(out, [*rows[0]], **dialect)
    writer.writeheader()
    writer.writerows(rows)
    return out.getvalue().encode()


def train(place):
    rng = np.random.default_rng(1)
    (place.path / "rows").write_bytes(as_csv([
        {"BMI": round(rng.normal(23, 3), 1), "town": TOWNS[i % 3], "inputs": i // 2 % 2, "y": CLASSES[i % 2]}
        for i in range(60)]))
    for i in range(10):
        folder = place.path / "photos" / "ab"[i % 2]
        folder.mkdir(parents=True, exist_ok=True)
        Image.fromarray(rng.integers(0, 256, (8, 8, 3), "u1")).save(folder / f"{i}.png")
    for name in ("rows", "photos"):
        e2e.finish(place.coordinator("init", name, "-o", f"{name}.json"))
        e2e.finish(place.coordinator("train", f"{name}.json", "--out", f"{name}-run", "--standalone", 0,
                                     "--threads", 1, "--set", "train.epochs=2"))


def predict(service, run, name, content):
    (service.place.path / name).write_bytes(content)
    return e2e.finish(service.place.coordinator("predict", run, name))[0]


def send(service, method, target, body=None, headers=None):
    with contextlib.closing(service.connect()) as connection:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return response, response.read().decode()


def expect_scores(response, predicted, rows=slice(None)):
    want = np.array([row[1:3] for row in csv.reader(io.StringIO(predicted))][1:], "f4")[rows]
    assert np.array_equal(np.array(response["outputs"][1]["data"], "f4"), want.ravel()), response


def rows(service):
    want = predict(service, "rows-run", "new.csv", as_csv(NEW))
    for body in (json.dumps(NEW, indent=1), "\n".join(map(json.dumps, NEW)).replace("null", "NaN")):
        expect_scores(service.request(ROWS, body.encode()), want)
    for body in (json.dumps(NEW).encode(), as_csv(NEW), as_csv(NEW, delimiter=";").replace(b".", b",")):
        expect_scores(service.request(ROWS, body), want)
        response, text = send(service, "POST", ROWS, body, {"Accept": "text/csv"})
        notes = [json.loads(value) for name, value in response.getheaders() if name.startswith("Gradwire-Note-")]
        assert text == want and any("Nö" in note for note in notes) and not response.getheader("X-Injected"), notes
    for i, row in enumerate(NEW):
        expect_scores(service.request(ROWS, row), want, i)
    assert "far outside" not in str(service.request(ROWS, NEW[0])["parameters"])
    tensors = [{"name": name, "datatype": "BYTES", "shape": [1], "data": [str(value)]}
               for name, value in {**NEW[0], "BMI": 90}.items()]
    for body in ({**NEW[0], "BMI": 90}, {"inputs": tensors}):
        assert "far outside" in str(service.request(ROWS, body)["parameters"])
    response, text = send(service, "POST", ROWS, json.dumps([{**NEW[0], "BMI": 2150}]).encode())
    assert response.status == 400 and "1 value far outside" in text, text
    assert "outputs" in service.request(ROWS, {"inputs": tensors}, {"Accept": "text/csv"})
    assert "1 missing value: BMI (1)" in str(service.request(ROWS, {**NEW[0], "BMI": "x"})["parameters"])
    for body, text in (({"BMI": 1, "inputs": 1}, "lacks the column 'town'"),
                       (b"[[1, 2, 3]]", "expected a JSON object"), (b'{"BMI": ', "row 1"), (b"a,b\n", "2 columns"),
                       (b'{"inputs": [', "invalid JSON"), ({"inputs": []}, '"inputs"'), (b"PK\3\4", "ZIP archive"),
                       (json.dumps([{f"k{i}": 1} for i in range(9000)]).encode(), "32 MiB"),
                       ((service.place.path / "photos/a/0.png").read_bytes(), "takes rows")):
        error = service.request(ROWS, body, expect=400)["error"]
        assert text in error, error
    service.request(ROWS, ("{}x" + " " * 2**21).encode("utf-16"), expect=400)  # spaces are scanned once
    service.request(ROWS, b"1,Rio,1\n" * (2**20 + 1), expect=413)
    rng = random.Random(1)
    for good in (json.dumps(NEW).encode(), as_csv(NEW)) * 40:
        body = bytearray(good[:rng.randrange(1, 2 * len(good))])
        body[rng.randrange(len(body))] = rng.choice(b'0N[]{}",:\\\n\0\xff')
        assert {"error", "outputs"} & set(service.request(ROWS, body, expect=None))


def images(service):
    image = Image.fromarray(np.random.default_rng(2).integers(0, 256, (21, 13, 3), "u1"))
    for kind in ("png", "jpeg", "bmp", "webp", "tiff"):
        out = io.BytesIO()
        image.save(out, kind)
        expect_scores(service.request(PHOTOS, out.getvalue()),
                      predict(service, "photos-run", f"new.{kind}", out.getvalue()))
        assert service.request(PHOTOS, out.getvalue()[:60], expect=400)["error"].startswith("body: ")
    assert '"inputs"' in service.request(PHOTOS, NEW[0], expect=400)["error"]


def forms(service):
    def form(*parts, boundary=b"B"):
        return b"".join(b"--%s\r\nContent-Disposition: form-data; %s\r\n\r\n%s\r\n" % (boundary, *part)
                        for part in parts) + b"--%s--\r\n" % boundary

    photo = (service.place.path / "photos/a/0.png").read_bytes()
    want = predict(service, "photos-run", "upload.png", photo)
    curl = ("curl", "-sSf", "--noproxy", "*", f"http://{service.address}{PHOTOS}", "-F", "filename=a", "-F")
    expect_scores(json.loads(e2e.finish(service.place.start(*curl, "f=@upload.png", "-F", "after=1"))[0]), want)
    typed, file = {"Content-Type": "multipart/form-data; boundary=B"}, (b'name="f"; filename="a"', photo)
    expect_scores(service.request(PHOTOS, form((b'name="blank"; filename=""', b""), file), typed), want)
    quoted = {"Content-Type": 'Multipart/Form-Data; charset=utf-8; boundary="a b"'}
    expect_scores(service.request(PHOTOS, form((b"name=f; filename=a", photo), boundary=b"a b"), quoted), want)
    for table in as_csv(NEW), json.dumps(NEW).encode():
        assert service.request(ROWS, form((file[0], table)), typed) == service.request(ROWS, table)
    for body, headers, text in ((form(file, file), typed, "several files"), (form(file)[:-9], typed, "incomplete"),
                                (form((b'name="BMI"', b"1")), typed, "no file"), (photo, quoted, "lacks the boundary"),
                                (form(file), {"Content-Type": "multipart/form-data"}, "no valid boundary")):
        error = service.request(PHOTOS, body, headers, expect=400)["error"]
        assert text in error and "curl -F" in error, error


def empty_batches(service):
    columns = [{"name": name, "datatype": "BYTES", "shape": [0], "data": []} for name in NEW[0]]
    array = {"name": "input", "datatype": "UINT8", "shape": [0, 3, 8, 8]}
    for path, body in ((ROWS, b"[]"), (ROWS, b"town,inputs,BMI\n"), (ROWS, {"inputs": columns}),
                       (PHOTOS, {"inputs": [{**array, "data": []}]}),
                       (PHOTOS, {"inputs": [{**array, "parameters": {"binary_data_size": 0}}]})):
        found = [(output["shape"], output["data"]) for output in service.request(path, body)["outputs"]]
        assert found == [([0], []), ([0, 2], [])], body
    assert send(service, "POST", ROWS, b"[]", {"Accept": "text/csv"})[1].count("\n") == 1
    for path, inputs in ((ROWS, columns[1:]), (ROWS, [*columns[:2], {**columns[2], "shape": [1], "data": ["1"]}]),
                         (PHOTOS, [{**array, "shape": [0, 5], "data": []}]),
                         (PHOTOS, [{**array, "shape": [1, 0], "data": []}])):
        service.request(path, {"inputs": inputs}, expect=400)


def absolute_targets(service):
    """The targets are only text in a request to the service's own socket."""
    here = service.address
    for target, host, status in ((f"http://{here}/v2?a=b", here, 200), (f"HTTPS://{here}", here, 200),
                                 ("http://localhost/v2", "a.invalid", 200), ("http://a.invalid/v2", here, 403),
                                 ("http:///v2", here, 400), ("http://localhost:1@a.invalid/v2", here, 400),
                                 (f"http://{here}/none", here, 404)):
        assert send(service, "GET", target, headers={"Host": host})[0].status == status, target
    assert service.request(f"http://{here}{ROWS}", NEW[0]) == service.request(ROWS, NEW[0])


def files():
    with e2e.Place(1, 1) as place:
        train(place)
        service = Service(place, "--standalone", 0, "--model", "rows=rows-run", "--model", "photos=photos-run")
        for case in (rows, images, forms, empty_batches, absolute_targets):
            case(service)
        service.stop()


main(files)
