/* SPDX-License-Identifier: MIT */
#include <coordinator/store/tile_file.h>

#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { SIDE_MAX = 12, MATRICES_MAX = 3, LEN_MAX = MATRICES_MAX * SIDE_MAX * SIDE_MAX };

static unsigned seed;
static uint8_t whole[LEN_MAX];

static size_t up_to(size_t most)
{
    return 1 + (size_t)rand_r(&seed) % most;
}

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static const uint8_t *bytes_of(const struct panel *panel)
{
    static uint8_t bytes[LEN_MAX];

    for (size_t i = 0; i < panel->rows; i++)
        memcpy(bytes + i * panel->row_len, whole + panel->offset + i * panel->stride,
               panel->row_len);
    return bytes;
}

static void write_tiles(const struct tile_file *file)
{
    size_t place = 0;

    ck_assert_uint_gt(file->rows, 0);
    for (size_t row = 0, rows; row < file->matrices * file->rows; row += rows) {
        rows = smaller(file->tile_rows, file->rows - row % file->rows);
        for (size_t at = 0; at < file->row_len; at += file->tile_row_len) {
            const struct panel tile = {row * file->row_len + at, rows,
                                       smaller(file->tile_row_len, file->row_len - at),
                                       file->row_len};

            ck_assert_uint_eq(tile_file_place_of(file, &tile), place++);
            ck_assert_int_eq(tile_file_write(file, &tile, bytes_of(&tile)), 0);
        }
    }
    ck_assert_uint_eq(tile_file_places(file), place);
}

/* The index is the seed. */
START_TEST(tile_file__any_panel_reads_what_the_tiles_wrote)
{
    struct tile_file file = {.fd = memfd_create("tiles", 0), .offset = 5, .is_packed = _i % 4 > 0};
    uint8_t found[LEN_MAX];

    seed = (unsigned)_i;
    file.matrices = up_to(MATRICES_MAX);
    file.rows = up_to(SIDE_MAX);
    file.row_len = up_to(SIDE_MAX);
    file.tile_rows = up_to(file.rows);
    file.tile_row_len = up_to(file.row_len);
    for (size_t i = 0; i < LEN_MAX; i++)
        whole[i] = (uint8_t)up_to(UINT8_MAX);
    write_tiles(&file);
    ck_assert_int_eq(lseek(file.fd, 0, SEEK_END), (off_t)tile_file_len(&file));

    const size_t rows = file.matrices * file.rows;
    for (int i = 0; i < 20; i++) {
        const size_t row = up_to(rows) - 1, at = up_to(file.row_len) - 1,
                     height = up_to(rows - row);
        const struct panel panel = {row * file.row_len + at, height, up_to(file.row_len - at),
                                    file.row_len};

        ck_assert_int_eq(tile_file_read(&file, &panel, found), 0);
        ck_assert_mem_eq(found, bytes_of(&panel), panel_len(&panel));
    }
    const struct panel all = {0, rows, file.row_len, file.row_len};
    ck_assert_int_eq(ftruncate(file.fd, (off_t)tile_file_len(&file) - 1), 0);
    ck_assert_int_eq(tile_file_read(&file, &all, found), ENODATA);
    close(file.fd);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("tile_file");
    TCase *tcase = tcase_create("tile_file");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, tile_file__any_panel_reads_what_the_tiles_wrote, 0, 60);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
