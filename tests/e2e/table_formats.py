#!/usr/bin/env python3
# SPDX-License-Identifier: MIT
"""Workbooks, JSON rows, error cells and files in other formats. The same table as CSV is the oracle."""
import datetime
import gzip
import io
import json
import os
import pathlib
import struct
import sys
import zipfile
from xml.sax.saxutils import escape, quoteattr

import numpy as np
from gradwire import main
from user_files import NAMES, Run, X, Y, configure, in_new_directory, put, refused, run, table, text_of, train

HEADER = ["glow", "site", "wet", "kind"]
SITES = ['Zürich, "old"', "# a_x000D_ <&>", "two\nlines"]
ROWS = [[None if i == 7 else float(x[0]), None if i == 9 else SITES[i % 3], bool(x[1] > 0), NAMES[y]]
        for i, (x, y) in enumerate(zip(X, Y, strict=True))]
RECORDS = [dict(zip(HEADER, row, strict=True)) for row in ROWS]
SOURCES = pathlib.Path(__file__).resolve().parents[2] / "python"
RELATION = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"


class Cell(str):
    """The rest of a cell's XML after its name."""


def as_csv(rows):
    return text_of([['"{}"'.format("" if c is None else str(c).replace('"', '""')) for c in row] for row in rows])


def sheet_xml(rows, strings, writer, top, left):
    def cell(value):
        if isinstance(value, Cell):
            return value
        if isinstance(value, bool):
            return f' t="b"><v>{int(value)}</v>'
        if isinstance(value, str):
            head, tail = (escape(part).replace("_x", "_x005F_x").replace("\n", "_x000A_")
                          for part in (value[:1], value[1:]))
            if writer == "inline":
                return f' t="inlineStr"><v>0</v><is><t>{head}{tail}</t></is>'
            if writer == "formulas":
                return f' t="str"><f>A1&amp;""</f><v>{head}{tail}</v>'
            strings.append(f'<si><r><rPr><b/></rPr><t>{head}</t></r><r><t xml:space="preserve">{tail}</t></r>'
                           "<rPh><t>x</t></rPh></si>"
                           if writer == "rich" else f'<si><t xml:space="preserve">{head}{tail}</t></si>')
            return f' t="s"><v>{len(strings) - 1}</v>'
        return ">" if value is None else f'>{"<f>1+1</f>" * (writer == "formulas")}<v>{value:.17g}</v>'

    if writer == "inline":  # the positions are optional
        return "".join("<row>" + "".join(f"<c{cell(c)}</c>" for c in row) + "</row>" for row in rows)
    return "\n".join(f'<row r="{r}">' + "".join(f'<c r="{chr(65 + i // 26 - 1) * (i > 25)}{chr(65 + i % 26)}{r}"'
                                                f"{cell(c)}</c>" for i, c in enumerate(row, left) if c is not None)
                     + "</row>" for r, row in enumerate(rows, top) if row)


def workbook(sheets, writer="shared", top=1, left=0, formats=(), settings="", edit=lambda text: text):
    """A sheet whose name starts with _ is hidden. Style i + 1 has formats[i], a code or a built-in number."""
    sheets = sheets if isinstance(sheets, dict) else {"Sheet1": sheets}
    strings, root = [], "/xl/" if writer == "inline" else ""
    parts = {f"worksheets/{i}.xml": f"<worksheet><sheetData>{sheet_xml(rows, strings, writer, top, left)}"
             '</sheetData></worksheet>' for i, rows in enumerate(sheets.values())}
    links = [("worksheet", name) for name in parts] + [("sharedStrings", "sharedStrings.xml"), ("styles", "styles.xml")]
    if strings:
        parts["sharedStrings.xml"] = f"<sst>{''.join(strings)}</sst>"
    parts["styles.xml"] = "<styleSheet><numFmts>" + "".join(
        f'<numFmt numFmtId="{164 + i}" formatCode={quoteattr(str(code))}/>' for i, code in enumerate(formats)
    ) + '</numFmts><cellStyleXfs><xf numFmtId="14"/></cellStyleXfs><cellXfs><xf numFmtId="0"/>' + "".join(
        f'<xf numFmtId="{code if isinstance(code, int) else 164 + i}"/>' for i, code in enumerate(formats)
    ) + "</cellXfs></styleSheet>"
    parts["workbook.xml"] = f'<workbook xmlns:r="{RELATION}">{settings}<sheets>' + "".join(
        f'<sheet name="{name}" sheetId="9" state="{"hidden" if name[0] == "_" else "visible"}" r:id="r{i}"/>'
        for i, name in enumerate(sheets)) + "</sheets></workbook>"
    if writer == "inline":  # as the Open XML SDK writes
        parts = {name: text.replace("<", "<x:").replace("<x:/", "</x:").replace(">", ' xmlns:x="main">', 1)
                 for name, text in parts.items()}

    def relationships(items):
        return "<Relationships>" + "".join(f'<Relationship Id="r{i}" Type="{RELATION}/{kind}" Target="{target}"/>'
                                           for i, (kind, target) in reversed([*enumerate(items)])) + "</Relationships>"

    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("_rels/.rels", relationships([("officeDocument", "xl/workbook.xml")]))
        archive.writestr("xl/_rels/workbook.xml.rels", relationships([(kind, root + name) for kind, name in links]))
        for name, text in parts.items():
            archive.writestr(f"xl/{name}", edit(text))
    return out.getvalue()


def open_document(rows):
    def cell(value):
        if isinstance(value, str):
            return f'office:value-type="string" office:string-value={quoteattr(value)}'
        kind, key = ("boolean", "boolean-value") if isinstance(value, bool) else ("float", "value")
        return "" if value is None else f'office:value-type="{kind}" office:{key}="{str(value).lower()}"'

    cells = ("".join(f"<table:table-cell {cell(value)}/>" for value in row) for row in rows)
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr("content.xml", '<table:table table:name="a">' + "".join(
            f"<table:table-row>{row}</table:table-row>" for row in cells) + "</table:table>")
    return out.getvalue()


def offer_python():
    """As the command `gradwire` does."""
    if not os.environ.get("GRADWIRE_PYTHON"):
        print("skipped: GRADWIRE_PYTHON must name a Python with python-calamine")
        sys.exit(77)
    os.environ.update(GRADWIRE_RECORDS_PYTHON=os.environ["GRADWIRE_PYTHON"], PYTHONPATH=str(SOURCES))


def learn(content, **csv):
    return train({**table(content, label="kind"), "csv": csv}, shape=[5])


def lines(records):
    return "".join(json.dumps(record) + "\n" for record in records)


def workbooks():
    offer_python()
    rows = [HEADER, *ROWS]
    model = learn(as_csv(rows))
    files = {writer: workbook(rows, writer) for writer in ("shared", "inline", "rich", "formulas")}
    files["offset"] = workbook([["Survey"], [], *rows, [], [Cell(' s="1">')]], top=3, left=24)
    files["error"] = workbook([[Cell(' t="e"><v>#REF!</v>') if c is None else c for c in row] for row in rows])
    files["gzip"] = gzip.compress(workbook(rows))
    for name, content in files.items():
        found = learn(content)
        assert (found.hash, found.schema["columns"]) == (model.hash, model.schema["columns"]), name
    assert learn(open_document(rows)).hash == model.hash
    texts = [HEADER, *([str(row[0]).replace(".", ",") if i % 2 and row[0] else row[0], *row[1:]]
                       for i, row in enumerate(ROWS))]
    assert learn(workbook([[1, 2, 3, 4, 5], *texts], top=2), decimal="comma", skip_lines=2).hash == model.hash
    gaps = [*rows[:3], [None] * 4, *rows[3:]]
    assert model.predict(put("new.xlsx", workbook(gaps))) == model.predict(put("new.csv", as_csv(gaps)))
    bad = [*rows[:9], ["1e99", *rows[9][1:]], *rows[10:]]
    refused(table(workbook(bad, top=2, left=27)), "cell AB11: '1e99' in column 'glow'", shape=[5])
    unsaved = [[Cell("><f>1/0</f><v/>") if c is None and i == 0 else c for i, c in enumerate(row)] for row in rows]
    refused(table(workbook(unsaved)), "column 'glow' has formulas that were never calculated", shape=[5])
    assert "1 formula was never calculated and read as missing" in learn(workbook(unsaved), check=False).log
    zeros = [HEADER, *([Cell("><f>B1</f><v>0</v>"), *row[1:]] for row in ROWS)]
    stale = workbook(zeros, settings='<calcPr fullCalcOnLoad="1"/>')
    refused(table(stale), "column 'glow' has formulas that were never calculated", "data.columns.drop", shape=[5])
    assert "read as 0" in learn(stale, check=False).log
    sheets(model)
    layouts(model)
    doubtful_cells()
    dates()
    damaged_workbooks()


def sheets(model):
    rows = [HEADER, *ROWS]
    book = workbook({"_old": rows[:21], "Notes": [], "Plots": rows, "Later": rows[:11]})
    refused(table(book), "the sheet 'Notes' is empty", "data.csv.sheet", "_old, Notes, Plots, Later")
    refused({**table(book), "csv": {"sheet": "#5"}}, "has no sheet '#5'", "Plots")
    for more in (rows[:11], ROWS[:11]):
        halves = workbook({"A": [HEADER, *([*row[:2], 1, row[3]] for row in ROWS)],
                           "B": [row if row is HEADER else [*row[:2], 0, row[3]] for row in more]})
        refused(table(halves), "the sheets 'A' and 'B' have the same columns", "choose one with data.csv.sheet")
    with_notes = workbook({"Plots": rows, "_old": rows[:21], "Form": [HEADER], "Notes": [["rows", 40]]})
    assert learn(with_notes).hash == model.hash
    assert learn(book, sheet="#3").hash == model.hash
    chosen = train({**table(book), "test": {"table": "t.csv", "sheet": "later"}, "csv": {"sheet": "Plots"}}, shape=[5])
    assert chosen.hash == model.hash and len(chosen.predict("t.csv")) == 40 and "sheet 'Plots'" in chosen.log
    assert chosen.evaluate() == chosen.evaluate("--set", "data.test.sheet=Plots", "--set", "data.test_limit=10")
    assert len(chosen.predict("t.csv", "--set", "data.csv.sheet=_old")) == 20
    assert len(chosen.predict(put("new.xlsx", workbook(rows[:4])))) == 3
    hashes = set()
    for name, content, words in (("a.xlsx", book, ["--set", "data.csv.sheet=Plots"]), ("a.csv", as_csv(rows), []),
                                 ("a.jsonl", lines(RECORDS), [])):
        run("init", put(name, content), "-o", f"{name}.json", *words)
        pathlib.Path(f"{name}.json").replace("run.json")
        hashes.add(Run("--set", "train.epochs=2", nodes=int(name == "a.xlsx")).hash)
    assert len(hashes) == 1


def layouts(model):
    def merged(*ranges):
        cells = "".join(f'<mergeCell ref="{cells}"/>' for cells in ranges)
        return lambda text: text.replace("</sheetData>", f"</sheetData><mergeCells>{cells}</mergeCells>")

    rows = [HEADER, *ROWS]
    far = '<row r="2000"><c r="ZZ2000"><v>1</v></c></row></sheetData>'
    for content, said in (
            (workbook([[*row, None, "check"] if i == 5 else row for i, row in enumerate(rows)]), "as F6"),
            (workbook([*rows, [], ["Source: survey"]]), "left out 1 cell outside the table, such as A43"),
            (workbook(rows, edit=lambda text: text.replace("</sheetData>", far)), "such as ZZ2000"),
            (workbook([["glow", "Plot", None, "Result"], [None, *HEADER[1:]], *ROWS], edit=merged("A1:A2", "B1:C1")),
             "skipped line 1, which has titles")):
        found = learn(content, layout="detect")
        assert found.hash == model.hash and said in found.log and "data.csv.layout" in found.log, found.log
    stray = '<row r="1048576"><c r="A1048576"><v>1</v></c></row></sheetData>'
    found = learn(workbook(rows, edit=lambda text: text.replace("</sheetData>", stray)), layout="basic")
    assert found.hash == model.hash and "remove stray cells, or set data.csv.layout" in found.log, found.log
    full = [HEADER, *([row[0], SITES[i // 14], *row[2:]] for i, row in enumerate(ROWS))]
    sparse = workbook([[row[0], row[1] if i == 0 or i % 14 == 1 else None, *row[2:]] for i, row in enumerate(full)],
                      edit=merged("B2:B15", "B16:B29", "B30:B41"))
    assert learn(sparse, layout="detect").hash == learn(as_csv(full)).hash
    assert "merged cells" in learn(sparse, layout="basic").log
    hours = [HEADER, *([Cell(f' s="1"><v>{i / 24}</v>'), *row[1:]] for i, row in enumerate(ROWS))]
    assert learn(workbook(hours, formats=["[h]:mm"]), layout="detect").schema["columns"][0]["range"] == [0, 39 * 3600]
    put("book.xlsx", workbook({"Notes": [["field", "meaning"], ["a", "b"]], "2023": rows}))
    assert "chooses among: Notes, 2023" in run("init", "book.xlsx", "--label", "kind", "-o", "b.json", code=2).stderr
    assert "40 rows" in run("init", "book.xlsx", "--label", "kind", "-o", "b.json",
                            "--set", "data.csv.sheet=2023").stdout


def doubtful_cells():
    rows = [["name", "took", "wet", "kind"],
            *([f"Plot {i % 4}", 900 * (i + 1), *row[2:]] for i, row in enumerate(ROWS))]
    summary = [[None, "mean", "most"], [None, 3, 5]]
    data = {"csv": {"layout": "detect"}, "columns": {"keep": ["name", "took", "wet"], "drop": ["name"]}}
    beside = workbook([row + (summary[i] if i < 2 else []) for i, row in enumerate(rows)])
    refused(table(beside, label="kind"), "column 'mean' looks like a summary", "data.columns.drop")
    model = train({**table(beside, label="kind"), **data}, shape=[2])
    assert "the cells in F:G look like a summary" in model.log, model.log
    assert "keep does not apply to column 'name', which is also in data.columns.drop" in model.log, model.log

    def said(more, scale=1, code=0):
        new = [rows[0], *([row[0], row[1] * scale, *row[2:]] for row in rows[1:9]), *more]
        return run("predict", model.dir, put("new.xlsx", workbook(new)), code=code).stderr

    assert "warning" not in said([]) + said([], 1 / 50) + said([["Plot 9"], rows[9]])
    assert "'took' seems to hold days" in said([], 1 / 86400, code=2)
    assert "row 9 looks like a row of totals" in said([["Total", 900 * 36]])
    assert "row 9 looks like a row of totals" in said([["Total", None, None, 8]])
    assert "from line 11 look like footnotes" in said([[], ["Source: our survey"]])


def dates():
    def texts(cells, settings=""):
        rows = [["when", "kind"], *([Cell(f' s="{i + 1}"><v>{days}</v>'), NAMES[i % 2]]
                                    for i, (days, _) in enumerate(cells))]
        data = table(workbook(rows, formats=[code for _, code in cells], settings=settings), label="kind")
        data |= {"columns": {"categorical": ["when"]}, "csv": {"layout": "basic"}}
        schema = train(data, shape=[len(cells)]).schema
        return set(schema["columns"][0]["categories"])

    cases = {"2024-02-29": (45351, 14), "2024-03-01": (45352, "yyyy\\-mm\\-dd\\ hh:mm:ss"),
             "2024-03-02T12:00:00": (45353.5, "[$-409]d-mmm-yy;@"), "2024-03-04T00:00:00": (45354.9999999999, 22),
             "14:30:00": (0.604166666666667, "h:mm AM/PM"), "00:00:01.250": (1.25 / 86400, 47),
             "1900-01-01": (1, "DD.MM.YYYY"), "1900-02-28": (59, 15), "1900-03-01": (61, "mmmm"),
             "9999-12-31": (2958465, 31), "2958466": (2958466, 14), "1.5": (1.5, "[h]:mm"),
             "2": (2, '0.0" days"'), "3": (3, "[Red]0\\m"), "4": (4, "General"), "5": (5, "0.00E+00"), "6": (6, 10)}
    assert texts([*cases.values()]) == set(cases)
    early = [["when", "kind"], *([Cell(f' s="1"><v>{20 * i - 30}</v>'), NAMES[i % 2]] for i in range(40))]
    assert "column A include 0 or days before 1900" in run(
        "init", put("e.xlsx", workbook(early, formats=[14])), "-o", "e.json").stderr
    days = range(0, 150000, 373)
    for epoch, settings in (((1904, 1, 1), '<workbookPr date1904="true"/>'), ((1899, 12, 30), "")):
        serials = days[1:]
        assert texts([(day, 14) for day in serials], settings) == {
            str(datetime.date(*epoch) + datetime.timedelta(day)) for day in serials}


def damaged_workbooks():
    rows = [HEADER, *ROWS]
    for old, new, message in (
            ("</sheetData>", "", "corrupt workbook"), ("<v>0</v>", "<v>9999</v>", "shared string"),
            ("</sheetData>", '<row r="1048576"><c r="A1048576"><v>1</v></c><c><v>1</v></c></row></sheetData>',
             "stray cells")):
        refused(table(workbook(rows, edit=lambda text, old=old, new=new: text.replace(old, new))), message)
    refused(table(workbook(rows)[:-30]), "damaged workbook")
    content = bytearray(workbook(rows))
    content[content.index(b"xl/worksheets/0.xml") + 99] ^= 1
    refused(table(content), "workbook")


def json_rows():
    model = learn(as_csv([HEADER, *ROWS]))
    sparse = [{key: value for key, value in [*record.items()][::-1 if i % 2 else 1] if value is not None}
              for i, record in enumerate(RECORDS)]
    named = {"lines": lines(RECORDS), "sparse": lines(sparse).replace("\n", "\r\n\n"), "list": json.dumps(RECORDS),
             "indented": json.dumps(sparse, indent=1, ensure_ascii=False).encode("utf-8-sig"),
             "gzip": gzip.compress(lines(RECORDS).encode()), "utf-16": lines(RECORDS).encode("utf-16"),
             **{word: lines(RECORDS).replace("null", word) for word in ("NaN", "-Infinity")}}
    for name, content in named.items():
        found = learn(content)
        assert (found.hash, found.schema["columns"]) == (model.hash, model.schema["columns"]), name
    extra = [{"id": 10**25, "tags": ["NaN", {"}": '\\"'}], **record} for record in sparse[::-1]]
    expected = model.predict(put("new.csv", as_csv([HEADER, *ROWS[::-1], [None] * 4])))
    assert model.predict(put("new.jsonl", lines([*extra, {}]))) == expected and "'tags', were read as text" in model.log
    good = lines(RECORDS[:3])
    for content, *parts in ((good + '{"glow": 1, "si', "row 4 (line 4)"), (good + "\n[1]\n" + good, "row 4 (line 5)"),
                            (good + '{"glow": 1, "glow": 2}', "duplicate"), ("[]", "has no rows"),
                            ("{}\n{}", "no object"),
                            (json.dumps(RECORDS)[:-1], "expected ',' or ']'"),
                            (lines([*RECORDS, {**RECORDS[0], "glow": "1e99"}]), "row 41: '1e99' in column 'glow'"),
                            ('{"glow": {"0": 1}, "kind": {"0": "a"}}', "orient='records'"),
                            (lines({f"k{i}": 1} for i in range(30000)), "decompression limit")):
        refused(table(content), *parts, shape=[5])
    plain = [[*x, y] for x, y in zip(X.tolist(), Y, strict=True)]
    model = train(table(plain))
    assert train(table('{"title":1}\n' + text_of(plain))).hash == model.hash
    assert model.predict(put("new.jsonl", lines({"#3": c, "#1": a, "#2": b} for a, b, c, _ in plain))) == model.predict(
        put("new.csv", plain))
    assert "lacks the column '#1'" in run("predict", model.dir, put("n", '{"a": 1, "b": 2, "c": 3}'), code=2).stderr


def error_cells():
    def rows(column, marks):
        return [HEADER, *([marks[i // 2] if k == column and i % 2 and i // 2 < len(marks) else cell
                           for k, cell in enumerate(row)] for i, row in enumerate(ROWS))]

    marks = ["#DIV/0!", "#VALUE!", "#NAME?", "#¡REF!", "#NV", "Err:502", "inf", "-Infinity"]
    assert learn(as_csv(rows(0, marks))).hash == learn(as_csv(rows(0, [None] * 8))).hash
    refused({**table(as_csv(rows(0, marks))), "impute": False}, "'#DIV/0!' in column 'glow' is a missing value")
    assert "unknown values such as '#12'" in learn(as_csv(rows(0, ["#12"]))).log
    for column in (1, 3):
        expected = learn(as_csv(rows(column, [None] * 2))).hash
        assert learn(as_csv(rows(column, marks[:2]))).hash == expected
    mostly = [["glow", "kind"], *(["#DIV/0!" if i % 3 else i % 2, NAMES[i % 2]] for i in range(40))]
    model = train({**table(mostly), "csv": {"errors_missing": False}}, shape=[3])
    assert model.schema["columns"][0]["categories"] == ["0", "1", "#DIV/0!"] and "errors_missing" in model.log
    run("init", "t.csv", "-o", "new.json")
    pathlib.Path("new.json").replace("run.json")
    assert Run("--set", "train.epochs=1").schema["columns"][0]["role"] == "number"


def archive_of(name, content=""):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w") as archive:
        archive.writestr(name, content)
    return out.getvalue()


def other_formats():
    numbers = [[*x, y] for x, y in zip(X, Y, strict=True)]
    arff = "% Plots, two kinds\n\n@RELATION p\n@attribute a numeric\n@attribute kind {0,1}\n@data\n" + text_of(numbers)
    dense = text_of([[y, f"1:{i % 2}", f"2:{y}.5"] for i, y in enumerate(Y)], " ")
    torch = [archive_of("archive/data.pkl"), b"\x80\x02\x8a\x0al\xfc\x9cF\xf9 j\xa8P\x19."]
    for content, message in (
            (b"PAR1\x15\x04\0", "Parquet needs the Python package"), (b"ARROW1\0\0", "; run: gradwire "),
            (arff, "loadarff"),
            (dense, "load_svmlight_file"), ("# a\n+1 qid:1 3:1e-3 7:2 # b\n-1\n-1 2:1\n", "load_svmlight_file"),
            (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "a workbook needs"), (archive_of("t.csv"), "unpack it"),
            ('[[1, "a"], [2, "b"]]', "one object per row"),
            (archive_of("mimetype", "application/vnd.oasis.opendocument.spreadsheet"), "a workbook needs"),
            *((content, "safetensors.torch.save_file") for content in torch)):
        assert message in run("init", put("data", content), "-o", "new.json", code=2).stderr, content
        refused(table(content, label="kind"), message)
    run("init", put("data", text_of([[y, "08:30", f"17:{10 + y}"] for y in Y], " ")), "-o", "new.json")
    assert "libsvm" in train({**table(dense, label="first"), "csv": {"layout": "basic"}}, shape=[2]).log
    expected = train(table(numbers)).hash
    assert train({**table(arff), "csv": {"skip_lines": 6}}).hash == expected
    for content in torch:
        refused(table(numbers), "is a PyTorch file", "save_file", init=put("w", content))
    weights(numbers)


def weights(numbers):
    rng = np.random.default_rng(2)
    tensors = {"video": ("F32", np.ones((1, 2, 1, 2, 3), "<f4")), "0.weight": ("F64", rng.normal(size=(700, 3))),
               "scales": ("F8_E4M3", np.ones(3, "u1")), "0.bias": ("F64", rng.normal(size=700)),
               "spectrum": ("C64", np.ones(2, "<c8")), "huge": ("F64", np.full((1,) * 6, 1e300))}
    header, data = {"__metadata__": None}, b""
    for name, (dtype, array) in tensors.items():
        header[name] = {"dtype": dtype, "shape": array.shape, "data_offsets": [len(data), len(data) + array.nbytes]}
        data += array.tobytes()
    text = json.dumps(header).encode()
    configure(table(numbers), layers=[{"dense": 700}], init=put("w", struct.pack("<Q", len(text)) + text + data),
              optimizer={"lr": 1e-20})
    for name, found in Run().tensors.items():
        np.testing.assert_array_equal(found, tensors[name][1].astype("f4"))


if __name__ == "__main__":
    main({case.__name__: in_new_directory(case) for case in (workbooks, json_rows, error_cells, other_formats)})
