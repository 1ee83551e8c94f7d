# SPDX-License-Identifier: MIT
"""Reads and writes the files that the C programs leave to Python.

They run `python -P -m gradwire._records VERB`, with the interpreter in GRADWIRE_RECORDS_PYTHON, and read its output.
Python thus needs no knowledge of the command's lock or of resuming. Both sides must be of one release.

The verbs for `nearest` and `matmul`:

    shards INPUT                 Stdin is a file with the paths that the coordinator found. The child overwrites it
                                 with a hash of 8 bytes and the paths that are current.
    read FORMAT OPTION...        Reads the files whose NUL-terminated paths are on stdin.
    examine --width=N OPTION...  Stdin has a format, a space and a NUL-terminated path for each file. For each, it
                                 answers `choice alike` if it may have vectors of that length, and otherwise
                                 `choice unlike` or `choice unreadable`.
    choose_columns OPTION...     Reads a description from stdin. It answers with `choice` lines that together have the
                                 letter of each column, or with `choice lists` if the file needs `read`.
    pickled_ids OPTION...        Reads the ids of .npz files, of which stdin has the rows, a space and the path. It
                                 answers `choice IDS`, and sends rows without elements.
    check parquet                Finds out before the search whether the result can be written.
    write parquet SOURCE TARGET  Converts a result from .npz, which has text ids as offsets and bytes.

The options of `read` are the user's --vectors, --id and --header. For messages, --name gives the input as it was typed,
and --vectors-flag and --id-flag give the flags to suggest. --output is the path of the result. --log-hash repeats the
hash from `shards`, which is 0 unless a table's log deletes rows within files or renames columns. With --search, the
child refuses values that are not finite, because only it knows their lines.

The verbs for training only change a table's format, so that libnn still decides its header, types and missing values.
They read the file from stdin, and write to the descriptor of --output. Both are anonymous memory files.
`Model.predict` starts the child itself, and gives the descriptor of --input instead of stdin.

    sheet OPTION...              Writes one sheet of a workbook as CSV. It also sends `place ROW COLUMN` for the first
                                 cell, and `advice TEXT` for later errors. Its first advice is for its own crash.
    parquet, arrow               Writes the file of a data frame, whose numbers stay in binary.
    predictions FORMAT           Converts the CSV of `predict` to Parquet or Feather. Without input, checks the library.

The lines on stdout:

    note TEXT, warning TEXT      A message to print, at any time.
    doubt TEXT                   The command ends with exit code 2, or only warns if it resumes finished tiles.
    error TEXT                   The command ends with exit code 2.
    column NAME                  Before the shape: the next of the columns that make up the vectors.
    shape ROWS COLUMNS TYPE IDS  Of all files together. TYPE is a little-endian NumPy type such as `f4`, and IDS is
                                 `none`, `int` or `text`.
    rows N                       The elements of N rows follow, and then any NUL-terminated ids.
    end                          The work is complete. A stream without it is an error.

A description consists of NUL-terminated fields. The first is `ORIGIN ROWS INDEX ROLES`. ORIGIN is `csv` or `json`, and
INDEX is 1 if the first column is a row index. ROLES has a letter for each column: `v` and `i` for the vectors and ids
that the user has named, and otherwise `-`. Each column then has the field `text NAME` or `numbers NAME`, followed by
ROWS cells. A cell is a text, an integer, or `x` and the bits of a double in hexadecimal. A missing number is empty.
"""
