/* SPDX-License-Identifier: MIT */
/* The interpreter of PTX on kernels that are written by hand, with results that follow from the
 * ISA. */
#define _POSIX_C_SOURCE 200809L
#include "stand_in/ptx/ptx.h"

#include <check.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum { THREADS = 64, WARP = 32, WORDS = 4 * THREADS };

/* A body finds its number in %t, and the addresses of its own 16 bytes in %global and %shared. They
 * end up with the registers %r0 to %r3, which begin as their content. */
static const char frame[] =
    ".version 7.0\n.target sm_80\n.address_size 64\n"
    ".extern .shared .align 16 .b8 floats[];\n"
    ".visible .entry test(.param .u64 memory, .param .align 4 .b8 job[4])\n{\n"
    ".reg .pred %%p;\n.reg .b32 %%r<4>, %%t;\n.reg .b64 %%d, %%global, %%shared;\n"
    "mov.u32 %%t, %%tid.x;\n"
    "ld.param.u64 %%global, [memory];\nmad.wide.u32 %%global, %%t, 16, %%global;\n"
    "mov.u64 %%shared, floats;\nmad.wide.u32 %%shared, %%t, 16, %%shared;\n"
    "ld.global.v4.b32 {%%r0, %%r1, %%r2, %%r3}, [%%global];\n"
    "%s\n"
    "st.global.v4.b32 [%%global], {%%r0, %%r1, %%r2, %%r3};\nret;\n}\n";

static _Alignas(16) uint32_t words[THREADS][4];

/* Each half of a word begins as its own index. */
static void run(const char *body)
{
    static struct host_kernel kernel = {.name = "test", .job_len = 4, .thread_count = THREADS};
    char text[2048];

    for (uint32_t i = 0; i < WORDS; i++)
        words[i / 4][i % 4] = (2 * i + 1) << 16 | 2 * i;
    snprintf(text, sizeof text, frame, body);
    ptx_run(&(struct host_launch){.kernel = &kernel,
                                  .program = ptx_load(text),
                                  .grid = {1, 1, 1},
                                  .shared_len = sizeof words,
                                  .memory = {(char *)words, sizeof words}});
}

static const struct corner {
    const char *body;
    uint32_t r0;
} corners[] = {
    {"mul.hi.s32 %r0, -2, 3;", 0xffffffff},
    {"mul.hi.u32 %r0, -2, 3;", 2},
    {"mul.wide.s32 %d, -2, 3; mov.b64 {_, %r0}, %d;", 0xffffffff},
    {"mov.b64 %d, {1, 2}; shr.u64 %d, %d, 31; cvt.u32.u64 %r0, %d;", 4},
    {"div.s32 %r0, -7, 2;", (uint32_t)-3},
    {"rem.u32 %r0, 7, 4;", 3},
    {"abs.s32 %r0, -7;", 7},
    {"min.s32 %r0, -1, 1;", 0xffffffff},
    {"min.u32 %r0, -1, 1;", 1},
    {"shl.b32 %r0, 1, 32;", 0},
    {"shr.s32 %r0, -8, 99;", 0xffffffff},
    {"shf.l.wrap.b32 %r0, 0x80000000, 1, 33;", 3},
    {"shf.r.wrap.b32 %r0, 2, 1, 1;", 0x80000001},
    {"bfe.s32 %r0, 0x0f00, 8, 4;", 0xffffffff},
    {"bfe.u32 %r0, 0xf0000000, 28, 8;", 15},
    {"prmt.b32 %r0, 0x33221100, 0x87665544, 0xf741;", 0xff874411},
    {"popc.b32 %r0, -1;", 32},
    {"cvt.s32.s8 %r0, 0x180;", 0xffffff80},
    {"mul.rn.f32 %r0, 0f80800000, 0f3F000000;", 0x80400000},
    {"mul.rn.ftz.f32 %r0, 0f80800000, 0f3F000000;", 0x80000000},
    {"mul.rn.ftz.f32 %r0, 0f00400000, 0f40800000;", 0},
    {"fma.rn.f32 %r0, 0f3F800001, 0f3F800001, 0fBF800002;", 0x28800000},
    {"sub.rn.f32 %r0, 0f7F800000, 0f7F800000;", 0x7fffffff},
    {"min.f32 %r0, 0f00000000, 0f80000000;", 0x80000000},
    {"max.f32 %r0, 0f7FC00000, 0f3F800000;", 0x3f800000},
    {"max.NaN.f32 %r0, 0f7FC00000, 0f3F800000;", 0x7fffffff},
    {"copysign.f32 %r0, 0fC0000000, 0f3F800000;", 0xbf800000},
    {"setp.ne.f32 %p, 0f7FC00000, 0f00000000; selp.u32 %r0, 1, 0, %p;", 0},
    {"setp.neu.f32 %p, 0f7FC00000, 0f00000000; selp.u32 %r0, 1, 0, %p;", 1},
    {"cvt.rni.s32.f32 %r0, 0fC0200000;", (uint32_t)-2},
    {"cvt.rmi.f32.f32 %r0, 0fC0200000;", 0xc0400000},
    {"cvt.rzi.u32.f32 %r0, 0fC0200000;", 0},
    {"cvt.rzi.s32.f32 %r0, 0f7F800000;", 0x7fffffff},
    {"st.shared.u8 [%shared], 0x81; cvta.shared.u64 %d, %shared; ld.s8 %r0, [%d];", 0xffffff81}};

START_TEST(interpreter__knows_the_corners_of_its_instructions)
{
    for (const struct corner *corner = corners; corner < corners + sizeof corners / sizeof *corners;
         corner++) {
        run(corner->body);
        ck_assert_msg(words[THREADS - 1][0] == corner->r0, "%s gives %#x", corner->body,
                      words[THREADS - 1][0]);
    }
}
END_TEST

START_TEST(interpreter__joins_threads_that_loop_differently_at_a_barrier)
{
    run("mov.u32 %r0, 0; mov.u32 %r1, %t;\n"
        "again: setp.eq.u32 %p, %r1, 0; @%p bra done;\n"
        "add.u32 %r0, %r0, %r1; sub.u32 %r1, %r1, 1; bra again;\n"
        "done: st.shared.u32 [%shared], %r0; bar.sync 0; ld.shared.u32 %r1, [floats+1008];");
    for (uint32_t thread = 0; thread < THREADS; thread++) {
        ck_assert_uint_eq(words[thread][0], thread * (thread + 1) / 2);
        ck_assert_uint_eq(words[thread][1], 63 * 64 / 2);
    }
}
END_TEST

/* Element (row, column) of matrix i is 64 i + 8 row + column, in the first warp. */
START_TEST(interpreter__loads_matrices_by_rows_or_by_columns)
{
    static const char *const registers[] = {"%r0", "%r0, %r1", "%r0, %r1, %r2, %r3"};
    const bool is_transposed = _i % 2;
    const uint32_t count = 1u << _i / 2;
    char body[256];

    snprintf(body, sizeof body,
             "st.shared.v4.b32 [%%shared], {%%r0, %%r1, %%r2, %%r3};\n"
             "ldmatrix.sync.aligned.m8n8.x%u%s.shared.b16 {%s}, [%%shared];",
             count, is_transposed ? ".trans" : "", registers[_i / 2]);
    run(body);
    for (uint32_t i = 0; i < count * WARP; i++) {
        const uint32_t matrix = i / WARP, lane = i % WARP;
        const uint32_t low = 64 * matrix + (is_transposed ? lane % 4 * 16 + lane / 4 : 2 * lane);

        ck_assert_uint_eq(words[lane][matrix], (low + (is_transposed ? 8 : 1)) << 16 | low);
    }
}
END_TEST

START_TEST(interpreter__delivers_only_the_groups_that_a_thread_waits_for)
{
    run("cp.async.ca.shared.global [%shared], [%global], 4; cp.async.commit_group;\n"
        "cp.async.ca.shared.global [%shared+4], [%global], 4, 0; cp.async.commit_group;\n"
        "st.shared.v2.u32 [%shared+8], {0, 0};\n"
        "cp.async.ca.shared.global [%shared+8], [%global], 4; cp.async.commit_group;\n"
        "cp.async.ca.shared.global [%shared+12], [%global], 4; cp.async.wait_group 1;\n"
        "ld.shared.v4.b32 {%r0, %r1, %r2, %r3}, [%shared];");
    ck_assert_mem_eq(words[1], ((uint32_t[]){0x00090008, 0, UINT32_MAX, UINT32_MAX}), 16);
}
END_TEST

static const struct fault {
    const char *body, *message;
} faults[] = {{"ex2.approx.f32 %r0, %r1;", "an unknown instruction: ex2"},
              {"add.f32 %r0, %r1, %r2;", "an unknown instruction: add.f32"},
              {"add.sat.s32 %r0, %r1, %r2;", "an unknown instruction: add.sat"},
              {"add.s32 %r0, %r1;", "an unknown instruction: add.s32"},
              {"mov.u32 %r4, 0;", "an unknown name: %r4"},
              {"ld.global.u32 %r0, [%global+16];", "thread 63: an access out of bounds"},
              {"ld.global.u32 %r0, [%shared];", "an access out of bounds"},
              {"ld.shared.u64 %d, [%shared+4];", "a misaligned access"},
              {"setp.eq.u32 %p, %t, 5; @%p ret; bar.sync 0;", "only a part of a warp"},
              {"setp.lt.u32 %p, %t, 32; @%p ret; bar.sync 0;", "only a part of a block"}};

START_TEST(interpreter__aborts_and_explains)
{
    FILE *log = tmpfile();
    char line[256] = "";
    int status = 0;

    ck_assert_ptr_nonnull(log);
    const pid_t child = fork();
    if (child == 0) {
        setrlimit(RLIMIT_CORE, &(struct rlimit){0});
        dup2(fileno(log), STDERR_FILENO);
        run(faults[_i].body);
        _exit(0);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    rewind(log);
    ck_assert_ptr_nonnull(fgets(line, sizeof line, log));
    ck_assert_msg(strstr(line, faults[_i].message), "%s", line);
    fclose(log);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("interpreter");
    TCase *tests = tcase_create("interpreter");

    tcase_add_test(tests, interpreter__knows_the_corners_of_its_instructions);
    tcase_add_test(tests, interpreter__joins_threads_that_loop_differently_at_a_barrier);
    tcase_add_loop_test(tests, interpreter__loads_matrices_by_rows_or_by_columns, 0, 6);
    tcase_add_test(tests, interpreter__delivers_only_the_groups_that_a_thread_waits_for);
    tcase_add_loop_test(tests, interpreter__aborts_and_explains, 0, sizeof faults / sizeof *faults);
    suite_add_tcase(suite, tests);

    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
