# SPDX-License-Identifier: MIT
"""Stray cells, formats of numbers and damaged files, in each format of workbooks. The written cells are the oracle."""

import io
import os
import random
import resource
import struct
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path
from unittest import mock
from xml.sax.saxutils import quoteattr

import gradwire
import numpy as np
from gradwire._records import _number_formats, _sheet_survey
from gradwire._records._sheet_layout import column_name
from gradwire._records._sparse_sheet import PackedSheet
from gradwire._records._workbook import SheetRequest, read_sheet

SEED, CASES = int(os.environ.get("SEED", 1)), int(os.environ.get("CASES", 40))
RELATION = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
FIRST_FORMAT = 164
NUMBERS = """G/通用格式 G/通用格式"元" [DBNum2][$-804]G/通用格式 G/標準"円" G/표준
    Standard Standaard Estándar Geral Generale Genel
    Allmänt Yleinen Normál Všeobecný Ogólny Основной General General_m 0.00_kg 0_DM #,##0_EUR RM0.00 Rs._#,##0 0.0_ms
    0.00E+00 [Magenta]0 #,##0.00\\_[$zł-415] 0.0_USD;-0.0_USD""".split()
DATES = """yyyy-mm-dd yyyy年m月d日 ggge"年"m"月" TT.MM.JJJJ [$-F400]h:mm mm:ss.000 s.0 h:00 yyyy-mm-01
    yyyy-mm-dd_00:00:00 yyyy-mm-ddThh:mm:ss.000Z "#0"dd.mm [$-409]d-mmm-yy;@ [>0]d/m;0
    hh:mm_AM/PM hh:mm_+0000""".split()


def archive(parts):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as target:
        for name, content in parts.items():
            target.writestr(name, content)
    return out.getvalue()


def package(suffix, **parts):
    def link(kind, target):
        return f'<Relationships><Relationship Id="r" Type="{RELATION}/{kind}" Target="{target}"/></Relationships>'

    links = {
        "_rels/.rels": link("officeDocument", f"xl/workbook.{suffix}"),
        f"xl/_rels/workbook.{suffix}.rels": link("worksheet", f"worksheets/sheet.{suffix}"),
    }
    parts["worksheets/sheet"] = parts.pop("sheet")
    return archive(links | {f"xl/{name}.{suffix}": content for name, content in parts.items()})


# Each writer takes numbers by row and column, and the format of all cells.


def xlsx(cells, code="General", merges=""):
    rows = {}
    for (row, column), value in sorted(cells.items()):
        place = "" if (row, column - 1) in cells and value % 2 else f' r="{column_name(column)}{row + 1}"'
        rows[row] = rows.get(row, "") + f'<c s="1"{place}><v>{value}</v></c>'
    data = "".join(f'<row r="{row + 1}">{text}<c s="1"/></row>' for row, text in rows.items())
    return package(
        "xml",
        workbook=f'<workbook xmlns:r="{RELATION}"><sheets><sheet name="a" r:id="r"/></sheets></workbook>',
        sheet=f"<worksheet><sheetData>{data}</sheetData>{merges}</worksheet>",
        styles=f'<styleSheet><numFmts><numFmt numFmtId="{FIRST_FORMAT}" formatCode={quoteattr(code)}/></numFmts>'
        f'<cellXfs><xf numFmtId="0"/><xf numFmtId="{FIRST_FORMAT}"/></cellXfs></styleSheet>',
    )


def xlsb(cells, code="General"):
    def record(kind, body=b""):
        return b"".join(bytes([n] if n < 128 else [n & 127 | 128, n >> 7]) for n in (kind, len(body))) + body

    def text(value):
        return struct.pack("<I", len(value)) + value.encode("utf-16-le")

    data = b"".join(
        record(0, struct.pack("<I13x", row)) + record(5, struct.pack("<IId", column, 0, value))
        for (row, column), value in sorted(cells.items())
    )
    one = struct.pack("<I", 1)
    return package(
        "bin",
        workbook=record(156, struct.pack("<II", 0, 1) + text("r") + text("a")) + record(144) + record(132),
        sheet=record(148, bytes(16)) + record(145) + data + record(146) + record(130),
        styles=record(615, one)
        + record(44, struct.pack("<H", FIRST_FORMAT) + text(code))
        + record(617, one)
        + record(47, struct.pack("<HH12x", 0, FIRST_FORMAT)),
    )


def compound_file(stream):
    """A header, one sector of the allocation table, one of the directory, and the stream Workbook."""
    end, free = 0xFFFFFFFE, 0xFFFFFFFF
    stream = stream.ljust(max(4096, -(-len(stream) // 512) * 512), b"\0")

    def entry(name, kind, child, start, size):
        fields = name.encode("utf-16-le"), 2 * len(name) + 2, kind, 1, free, free, child, start, size
        return struct.pack("<64sHBB3I36xIQ", *fields)

    header = bytes.fromhex("d0cf11e0a1b11ae1") + struct.pack("<16x5H6x", 62, 3, 0xFFFE, 9, 6)
    header += struct.pack("<10I", 0, 1, 1, 0, 4096, end, 0, end, 0, 0)
    chain = [0xFFFFFFFD, end, *range(3, 2 + len(stream) // 512), end]
    table = struct.pack(f"<{len(chain)}I", *chain)
    directory = entry("Root Entry", 5, 1, end, 0) + entry("Workbook", 2, free, 2, len(stream))
    return header.ljust(512, b"\xff") + table.ljust(512, b"\xff") + directory.ljust(512, b"\0") + stream


def xls(cells, code="General"):
    def record(kind, body=b""):
        return struct.pack("<HH", kind, len(body)) + body

    def book(sheet_offset):
        characters = code.encode("ascii" if code.isascii() else "utf-16-le")
        return (
            record(0x809, struct.pack("<HH12x", 0x600, 5))
            + record(0x41E, struct.pack("<HH?", FIRST_FORMAT, len(code), not code.isascii()) + characters)
            + record(0xE0, struct.pack("<HH16x", 0, FIRST_FORMAT))
            + record(0x85, struct.pack("<IHBB", sheet_offset, 0, 1, 0) + b"a")
            + record(0xA)
        )

    data = b"".join(record(0x203, struct.pack("<HHHd", *place, 0, value)) for place, value in sorted(cells.items()))
    return compound_file(book(len(book(0))) + record(0x809, struct.pack("<HH12x", 0x600, 16)) + data + record(0xA))


def ods(cells):
    def repeated(tag, count, what, content=""):
        return f'<table:{tag} table:number-{what}-repeated="{count}">{content}</table:{tag}>' if count else ""

    xml, next_row = "", 0
    for row in sorted({row for row, _ in cells}):
        xml += repeated("table-row", row - next_row, "rows", "<table:table-cell/>") + "<table:table-row>"
        next_row, next_column = row + 1, 0
        for column in sorted(column for other, column in cells if other == row):
            xml += repeated("table-cell", column - next_column, "columns")
            xml += f'<table:table-cell office:value-type="float" office:value="{cells[row, column]}"/>'
            next_column = column + 1
        xml += "</table:table-row>"
    return archive(
        {
            "mimetype": "application/vnd.oasis.opendocument.spreadsheet",
            "META-INF/manifest.xml": "<manifest:manifest/>",
            "content.xml": f'<table:table table:name="a">{xml}</table:table>',
        }
    )


def read(content, **request):
    said = []
    table = read_sheet(io.BytesIO(content), SheetRequest(**request), lambda _, text: said.append(text)).table
    return table, said


def damaged(content, draw):
    data = bytearray(content)
    pieces = b"", b"\xff" * 4, b"\0", b"\x1e\x04", b",", b"<c", b"<row ", b' r="A0"', b'formatCode="', b"9" * 50, b">"
    for _ in range(draw.randint(1, 8)):
        start = draw.randrange(len(data))
        data[start : start + draw.randrange(5)] = draw.choice(pieces)
    return bytes(data)


class Formats(unittest.TestCase):
    def test_numbers_stay_numbers_and_dates_stay_dates(self):
        for write in xlsx, xlsb, xls:
            for code in NUMBERS + DATES:
                with self.subTest(write.__name__, code=code):
                    table, _ = read(write({(0, 0): 45352.5}, code.replace("_", " ")))
                    self.assertEqual(table.filled_rows, {0: [45352.5 if code in NUMBERS else "2024-03-01T12:00:00"]})

    def test_our_parsers_take_any_bytes(self):
        draw, cells = random.Random(SEED), {(row, column): row for row in range(3) for column in range(3)}
        styles = zipfile.ZipFile(io.BytesIO(xlsb(cells, "0 kg"))).read("xl/styles.bin")
        sheet = zipfile.ZipFile(io.BytesIO(xlsx(cells))).read("xl/worksheets/sheet.xml")
        for _ in range(5 * CASES):
            for fix, content in (_number_formats._fixed_xlsb, styles), (_number_formats._fixed_xls, xls({}, "0 kg")):
                content = damaged(content[-4096:][:64], draw)
                self.assertEqual(len(fix(content)), len(content))
            packed = PackedSheet(io.BytesIO(archive({"sheet": damaged(sheet, draw)})), "sheet")
            self.assertEqual(zipfile.ZipFile(packed.file).namelist(), ["sheet"])


class SparseSheets(unittest.TestCase):
    def test_packing_changes_no_result(self):
        draw = random.Random(SEED)
        for case in range(CASES):
            top, left, height, width = (draw.randint(1, 25) for _ in range(4))
            places = [(top + row, left + column) for row in range(height) for column in range(width)]
            places = [place for place in places if draw.random() < 0.9] + [(top, left)]
            places += [(draw.randrange(60), draw.randrange(60)) for _ in range(draw.randrange(8))]
            merge = f'<mergeCell ref="{column_name(left)}{top + 1}:{column_name(left)}{top + 9}"/>'
            cells = {place: draw.randrange(100) for place in places}
            content = xlsx(cells, merges=f"<mergeCells>{merge}</mergeCells>")
            request = {"layout": draw.choice(["detect", "detect", "exact", "basic"]), "skip_lines": draw.randrange(2)}
            expected = read(content, **request)
            with (
                self.subTest(seed=SEED, case=case),
                mock.patch.multiple(_sheet_survey, _SMALL_AREA=0, _DENSE_BYTES=10**9),
            ):
                self.assertTrue(_sheet_survey.survey_sheet(io.BytesIO(content), "a").sparse_part)
                self.assertEqual(read(content, **request), expected)


class Callers(unittest.TestCase):
    TABLE = {(row, column): (row * column) % 7 for row in range(6) for column in range(60)}

    def convert(self, verb, content, *options):
        """Returns the child's lines and its output. It has taken little memory."""
        with tempfile.TemporaryFile() as source, tempfile.TemporaryFile() as target:
            source.write(content)
            source.seek(0)
            command = [sys.executable, "-m", "gradwire._records", verb, f"--output={target.fileno()}", *options]
            done = subprocess.run(command, stdin=source, capture_output=True, text=True, pass_fds=[target.fileno()])
            self.assertLess(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss << 10, 400 << 20)
            target.seek(0)
            return done.stdout, target.read()

    def sheet(self, content):
        return self.convert("sheet", content, "--sheet=", "--sheet-key=", "--layout=detect", "--skip-lines=0")

    def test_stray_cells_cost_no_memory(self):
        expected = self.sheet(xlsx(self.TABLE))[1]
        self.assertEqual(expected.count(b"\n"), 6)
        for stray in (1048575, 0), (1048575, 16383):
            self.assertEqual(self.sheet(xlsx(self.TABLE | {stray: 1}))[1], expected)
        for write, stray in (xlsb, (1048575, 0)), (ods, (1048575, 0)), (xls, (65535, 255)):
            with self.subTest(write.__name__):
                self.assertEqual(self.sheet(write(self.TABLE))[1], expected)
                lines, _ = self.sheet(write(self.TABLE | {stray: 1}))
                self.assertRegex(lines, r"remove stray cells\n\Z")

    def test_no_file_ends_the_caller(self):
        import pyarrow as pa

        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        model = gradwire.Model(60, [gradwire.layers.dense(2)])
        model.fit(np.eye(60, dtype=np.float32), np.arange(60) % 2, epochs=1)
        model.save(folder / "model")
        (folder / "stray.xlsb").write_bytes(xlsb(self.TABLE | {(1048575, 0): 1}))
        with pa.ipc.new_stream(folder / "nulls.arrow", pa.schema({"a": pa.null()})) as writer:
            writer.write(pa.table({"a": pa.Array.from_buffers(pa.null(), 1 << 30, [None])}))
        script = """if True:
            import resource, gradwire
            resource.setrlimit(resource.RLIMIT_DATA, (1 << 30, 1 << 30))
            for name in "stray.xlsb", "nulls.arrow":
                try:
                    gradwire.Model.load("model").predict(name)
                except gradwire.InputError as error:
                    print(error)
        """
        variables = os.environ | {"OPENBLAS_NUM_THREADS": "1"}
        done = subprocess.run([sys.executable, "-c", script], cwd=folder, env=variables, capture_output=True, text=True)
        self.assertRegex(done.stdout, "stray.xlsb: .*remove stray cells\n.*nulls.arrow: .*too large", done.stderr)


if __name__ == "__main__":
    unittest.main()
