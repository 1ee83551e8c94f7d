/* SPDX-License-Identifier: MIT */
#include "foreign.h"

#include "../text/cell.h"
#include "file.h"

#include <string.h>

#define PYTHON "; convert it in Python: "
#define AS_CSV ", which is not read here; export the table as CSV"
#define TO_CSV ".to_csv('table.csv', index=False)"

#define COMMAND(modules, code)                                                                     \
    ": python3 -c \"import sys, numpy" modules "; f = sys.argv[1]; " code "\" FILE"
#define TO_NPY(modules, array)                                                                     \
    "; this writes a .npy file beside it" COMMAND(modules, "numpy.save(f + '.npy', " array ")")
#define TO_NPZ(modules, arrays)                                                                    \
    "; this writes an .npz file beside it" COMMAND(modules, "numpy.savez(f + '.npz', **" arrays ")")

enum { PROBE_BYTES = 1024 };
enum { ZIP_NAME_LEN_AT = 26, ZIP_NAME_AT = 30, LIBSVM_LINES = 20 };

static const char pytorch[] =
    "is a PyTorch file" PYTHON "safetensors.torch.save_file(torch.load(FILE, map_location='cpu', "
    "weights_only=True), 'weights.safetensors'), which takes a state dict";

const char nn_foreign_sparse_matrix[] =
    "is a sparse matrix from SciPy" TO_NPY(", scipy.sparse", "scipy.sparse.load_npz(f).toarray()");

static bool has_at(const void *bytes, size_t len, size_t at, const char *magic)
{
    return len >= at + strlen(magic) && memcmp((const char *)bytes + at, magic, strlen(magic)) == 0;
}

bool nn_foreign_is_zip(const void *bytes, size_t len)
{
    return has_at(bytes, len, 0, "PK\3\4");
}

/* It searches from the end, where an archive lists its members. */
static bool contains(const char *bytes, size_t len, const char *text)
{
    for (size_t at = len; at-- > 0;) {
        if (bytes[at] == text[0] && has_at(bytes, len, at, text))
            return true;
    }
    return false;
}

static bool is_workbook(const void *bytes, size_t len)
{
    if (has_at(bytes, len, 0, "\xd0\xcf\x11\xe0")) /* .xls, or any workbook with a password */
        return true;
    return nn_foreign_is_zip(bytes, len) &&
           (has_at(bytes, len, ZIP_NAME_AT, "mimetypeapplication/vnd.oasis.opendocument") ||
            contains(bytes, len, "xl/workbook.") || contains(bytes, len, "xl/worksheets/"));
}

static bool is_arrow(const uint8_t *bytes, size_t len)
{
    /* A stream has only a marker, and then the length of its schema, which is a multiple of 8. */
    if (len >= 8 && has_at(bytes, len, 0, "\xff\xff\xff\xff"))
        return bytes[4] % 8 == 0 && bytes[7] == 0;
    /* A table's first column may be called ARROW1. */
    return (has_at(bytes, len, 0, "ARROW1") || has_at(bytes, len, 0, "FEA1")) && len >= 8 &&
           bytes[6] == 0 && bytes[7] == 0;
}

bool nn_foreign_table(const void *bytes, size_t len, enum nn_converted_format *out)
{
    if (has_at(bytes, len, 0, "PAR1\x15"))
        *out = NN_PARQUET;
    else if (is_arrow(bytes, len))
        *out = NN_ARROW;
    else if (is_workbook(bytes, len))
        *out = NN_WORKBOOK;
    else
        return false;
    return true;
}

/* It is known by its first member. */
static bool is_pytorch_archive(const uint8_t *bytes, size_t len, const char *path)
{
    if (len < ZIP_NAME_AT || !nn_foreign_is_zip(bytes, len))
        return false;
    const size_t name_end = ZIP_NAME_AT + (size_t)bytes[ZIP_NAME_LEN_AT];
    return has_at(bytes, len, name_end - strlen("/data.pkl"), "/data.pkl") ||
           file_has_suffix(path, ".pt") || file_has_suffix(path, ".pth");
}

const char *nn_foreign_binary(const void *bytes, size_t len, const char *path)
{
    static const char *const tables[] = {[NN_WORKBOOK] = "is a workbook" AS_CSV,
                                         [NN_PARQUET] = "is a Parquet file" AS_CSV,
                                         [NN_ARROW] = "is a Feather (Arrow) file" AS_CSV};
    static const struct {
        const char *magic, *advice;
    } formats[] = {
        {"\x80\x02\x8a\x0a\x6c\xfc\x9c\x46", pytorch}, /* before version 1.6 */
        {"\x80\x04\x95", "is a Python pickle; save a table as CSV, and weights as safetensors"},
        {"\x80\x05\x95", "is a Python pickle; save a table as CSV, and weights as safetensors"},
        {"\x89HDF\r\n", "is an HDF5 file; save a table as CSV, and arrays as .npz"}};
    enum nn_converted_format table;

    if (is_pytorch_archive(bytes, len, path))
        return pytorch;
    if (nn_foreign_table(bytes, len, &table))
        return tables[table];
    if (has_at(bytes, len, 4, "ftyphei") || has_at(bytes, len, 4, "ftypavif"))
        return "is a HEIC or AVIF image; convert it to JPEG or PNG";
    for (size_t i = 0; i < sizeof formats / sizeof *formats; i++) {
        if (has_at(bytes, len, 0, formats[i].magic))
            return formats[i].advice;
    }
    return NULL;
}

bool nn_foreign_is_pytorch(const void *bytes, size_t len, const char *path)
{
    return nn_foreign_binary(bytes, len, path) == pytorch;
}

/* Takes the text up to one of the stops, after skipping any.  false: there is none. */
static bool take(struct cell *rest, const char *stops, struct cell *out)
{
    const char *at = rest->at, *end = at + rest->len;

    while (at < end && strchr(stops, *at))
        at++;
    out->at = at;
    while (at < end && !strchr(stops, *at))
        at++;
    out->len = (size_t)(at - out->at);
    *rest = (struct cell){.at = at, .len = (size_t)(end - at)};
    return out->len > 0;
}

static bool is_arff(struct cell rest)
{
    struct cell line = {.len = 0}, word = line;

    while (take(&rest, "\r\n", &line)) {
        if (take(&line, " \t", &word) && word.at[0] != '%')
            return nn_cell_is_in(word, "@relation");
    }
    return false;
}

/* INDEX:VALUE, but not a time such as 08:30 or 12:05. */
static bool is_pair(struct cell word)
{
    struct cell index = {.len = 0}, value = index;

    if (!take(&word, ":", &index) || !take(&word, ":", &value) || word.len > 0)
        return false;
    const bool padded = (index.at[0] == '0' && index.len > 1) ||
                        (value.at[0] == '0' && value.len == 2 && value.at[1] != '.');
    return !padded && nn_cell_is_number(value) &&
           (nn_cell_is_number(index) || nn_cell_is_in(index, "qid"));
}

/* Each line is a label and pairs, and may end in a comment. */
static bool is_libsvm(struct cell rest)
{
    struct cell line = {.len = 0}, word = line;
    size_t lines = 0, most = 0;

    while (lines < LIBSVM_LINES && take(&rest, "\r\n", &line)) {
        size_t pairs = 0;

        if (!take(&line, " \t", &word) || word.at[0] == '#')
            continue;
        if (!strchr("+-0123456789", word.at[0]))
            return false;
        for (lines++; take(&line, " \t", &word) && word.at[0] != '#'; pairs++) {
            if (!is_pair(word))
                return false;
        }
        most = pairs > most ? pairs : most;
    }
    return most > 1;
}

const char *nn_foreign_text(const char *text, size_t len)
{
    const struct cell all = {.at = text, .len = len};

    if (has_at(text, len, 0, "[[")) {
        return "looks like JSON lists without column names; expected one object per row, as from "
               "pandas' to_json(orient='records', lines=True)";
    }
    if (is_arff(all)) {
        return "looks like an ARFF file" PYTHON "pandas.DataFrame(scipy.io.arff.loadarff(FILE)[0])"
               ".apply(lambda c: c.str.decode('utf-8') if c.dtype == object else c)" TO_CSV;
    }
    if (is_libsvm(all)) {
        return "looks like a libsvm file" PYTHON
               "x, y = sklearn.datasets.load_svmlight_file(FILE); "
               "numpy.savez('data.npz', x=x.toarray(), y=y)";
    }
    return NULL;
}

/* It begins with its protocol, from 2 to 5, and ends with a full stop. */
static bool is_pickle(const uint8_t *bytes, size_t len)
{
    return len > 2 && bytes[0] == 0x80 && bytes[1] >= 2 && bytes[1] <= 5 && bytes[len - 1] == '.';
}

const char *nn_foreign_matrix(const void *bytes, size_t len)
{
    const size_t probed = len < PROBE_BYTES ? len : PROBE_BYTES;
    const char *tail = (const char *)bytes + len - probed; /* an archive lists its members there */
    const bool is_matlab = has_at(bytes, len, 0, "MATLAB ") && memchr(bytes, 0, probed);

    if (has_at(bytes, len, 0, "%%MatrixMarket") || has_at(bytes, len, 0, "%MatrixMarket"))
        return "is a MatrixMarket file" TO_NPY(
            ", scipy.io, scipy.sparse", "scipy.sparse.coo_matrix(scipy.io.mmread(f)).toarray()");
    if (contains(bytes, probed, "\n# type: sparse "))
        return "is a sparse matrix from Octave; save it with csvwrite('A.csv', full(A))";
    if (has_at(bytes, len, 0, "\x89HDF\r\n"))
        return "is an HDF5 file; save the matrix with numpy.save";
    if (has_at(bytes, len, 0, "PGCOPY\n\xff\r\n"))
        return "is a binary dump of PostgreSQL; export it with (FORMAT csv, HEADER) in place of "
               "(FORMAT binary)";
    if (is_pickle(bytes, len))
        return "is a Python pickle, and loading that could run code; in the program that wrote it, "
               "call "
               "numpy.savez('records.npz', ids=ids, embeddings=numpy.vstack(embeddings))";
    if (is_matlab && has_at(bytes, len, 0, "MATLAB 7.3"))
        return "is a MATLAB 7.3 file" TO_NPZ(
            ", h5py", "{k: v[()].T for k, v in h5py.File(f).items() if hasattr(v, 'shape')}");
    if (is_matlab)
        return "is a MATLAB file" TO_NPZ(", scipy.io",
                                         "{k: v.toarray() if hasattr(v, 'toarray') else v for k, v "
                                         "in scipy.io.loadmat(f).items() if k[0].isalpha()}");
    if (!nn_foreign_is_zip(bytes, len) || !contains(tail, probed, ".npy"))
        return NULL;
    if (contains(tail, probed, "format.npy") && contains(tail, probed, "shape.npy"))
        return nn_foreign_sparse_matrix;
    return "is an .npz archive; save the matrix with numpy.save";
}

const char *nn_foreign_raw_matrix(const void *bytes, size_t len, const char *path)
{
    const struct cell all = {.at = bytes, .len = len};

    if (nn_foreign_is_zip(bytes, len) || nn_foreign_binary(bytes, len, path))
        return NULL;
    const bool is_compressed = file_has_suffix(path, ".gz") || file_has_suffix(path, ".bz2") ||
                               file_has_suffix(path, ".xz") || file_has_suffix(path, ".zst");
    for (size_t i = 0; i < len && i < PROBE_BYTES; i++) {
        const bool is_binary = ((const uint8_t *)bytes)[i] < '\t';

        if (is_binary && is_compressed)
            return "is compressed, which is allowed only for text with gzip; decompress it first";
        if (is_binary) {
            return "is in no known format; if it holds raw numbers, this asks for their layout and "
                   "writes a .npy file beside it" COMMAND(
                       "", "numpy.save(f + '.npy', numpy.fromfile(f, input('dtype, such as "
                           "float32: ')).reshape(-1, int(input('columns: '))))");
        }
    }
    if (has_at(bytes, len, 0, "[["))
        return "looks like JSON lists" TO_NPY(", json", "json.load(open(f))");
    if (is_arff(all))
        return "looks like an ARFF file" TO_NPY(
            ", scipy.io.arff", "numpy.column_stack([a[k] for a, m in [scipy.io.arff.loadarff(f)] "
                               "for k in m if m[k][0] == 'numeric'])");
    if (is_libsvm(all))
        return "looks like a libsvm file" TO_NPY(
            ", sklearn.datasets", "sklearn.datasets.load_svmlight_file(f)[0].toarray()");
    return NULL;
}
