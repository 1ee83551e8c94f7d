/* SPDX-License-Identifier: MIT */
/* When a group adds I/O threads, and how many.  test_stripes.c has groups that do so. */
#define _GNU_SOURCE
#include "ranks.h"

#include <lib/src/load.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define NO_QUOTA UINT32_MAX

enum { MS = 1000000, REPORT_LEN = 83 };

/* Each rank has its machine, mask, and allowed, idle, quota and used thousandths of a core. */
static const struct {
    const char *name;
    uint32_t threads;
    struct cores ranks[2];
} cases[] = {
    {"large machines",
     4,
     {{1, 0xffff, 16000, 15000, NO_QUOTA, 1000}, {2, 0xffff, 16000, 15000, NO_QUOTA, 1000}}},
    {"unequal machines",
     2,
     {{1, 0xffff, 16000, 15000, NO_QUOTA, 1000}, {2, 0xf, 4000, 3000, NO_QUOTA, 1000}}},
    {"a pinned rank",
     1,
     {{1, 0x1, 1000, 0, NO_QUOTA, 1000}, {2, 0xff, 8000, 7000, NO_QUOTA, 1000}}},
    {"a busy machine",
     1,
     {{1, 0xff, 8000, 900, NO_QUOTA, 1000}, {2, 0xff, 8000, 7000, NO_QUOTA, 1000}}},
    {"two idle cores",
     3,
     {{1, 0xff, 8000, 2100, NO_QUOTA, 1000}, {2, 0xff, 8000, 7000, NO_QUOTA, 1000}}},
    {"shared cores",
     2,
     {{1, 0xff, 8000, 6000, NO_QUOTA, 1000}, {1, 0xff, 8000, 6000, NO_QUOTA, 1000}}},
    {"a shared idle core",
     1,
     {{1, 0xff, 8000, 1500, NO_QUOTA, 1000}, {1, 0xff, 8000, 1500, NO_QUOTA, 1000}}},
    {"disjoint masks",
     4,
     {{1, 0xff, 8000, 7000, NO_QUOTA, 1000}, {1, 0xff00, 8000, 7000, NO_QUOTA, 1000}}},
    {"quotas", 2, {{1, 0xffff, 16000, 15000, 4500, 1000}, {2, 0xffff, 16000, 15000, 4500, 1000}}},
    {"a shared quota", 1, {{1, 0xff, 8000, 7000, 4500, 1000}, {1, 0xff00, 8000, 7000, 4500, 1000}}},
    {"a spent quota",
     1,
     {{1, 0xffff, 16000, 7900, 8000, 8100}, {2, 0xffff, 16000, 15000, 8000, 1000}}},
    {"the rest of a shared quota",
     3,
     {{1, 0xff, 8000, 7000, 16000, 11000}, {1, 0xff00, 8000, 7000, 16000, 11000}}},
    {"nothing known", 1, {{0}, {0}}},
};

static struct growth growth;

START_TEST(threads__fit_the_free_cores_of_every_rank)
{
    growth.reports[0].cores = cases[_i].ranks[0];
    growth.reports[1].cores = cases[_i].ranks[1];
    const uint32_t count = growth_threads_count(&growth, 2);

    ck_assert_msg(count == cases[_i].threads, "%s: %u threads", cases[_i].name, count);
}
END_TEST

START_TEST(threads__are_as_many_as_the_paths_of_any_rank)
{
    growth.reports[0] = (struct growth_report){.paths_count = 1};
    growth.reports[1] = (struct growth_report){.paths_count = 3};
    ck_assert_uint_eq(growth_threads_count(&growth, 2), 3);
    growth.reports[1].paths_count = UINT8_MAX;
    ck_assert_uint_eq(growth_threads_count(&growth, 2), 4);
}
END_TEST

/* Calls of 30 ms, once a second.  Returns the number after which the thread is the limit, or 0. */
static int calls_until_saturated(uint64_t call_cpu_ns, uint64_t between_cpu_ns)
{
    struct thread_load load = {0};

    for (uint64_t call = 1; call <= 100; call++) {
        const uint64_t now_ns = call * 1000 * MS, cpu_ns = call * (call_cpu_ns + between_cpu_ns);

        ck_assert(load_needs_sample(&load, true, now_ns));
        ck_assert(!load_sample(&load, true, now_ns, cpu_ns));
        ck_assert(!load_needs_sample(&load, true, now_ns + MS));
        if (load_sample(&load, false, now_ns + 30 * MS, cpu_ns + call_cpu_ns))
            return (int)call;
    }
    return 0;
}

START_TEST(a_thread__is_the_limit_only_if_busy_during_calls)
{
    ck_assert_int_eq(calls_until_saturated(28 * MS, 0), 9);
    ck_assert_int_eq(calls_until_saturated(20 * MS, 0), 0);
    ck_assert_int_eq(calls_until_saturated(20 * MS, 970 * MS), 0);
}
END_TEST

START_TEST(idle_time__counts_only_within_the_affinity_mask)
{
    char root[] = "/tmp/gradwire-load-XXXXXX";
    const size_t cpu = (size_t)sched_getcpu();
    cpu_set_t mask = {0};

    CPU_SET(cpu, &mask);
    ck_assert_int_eq(sched_setaffinity(0, sizeof mask, &mask), 0);
    ck_assert(mkdtemp(root) && chdir(root) == 0 && mkdir("proc", 0700) == 0);
    const struct machine_load before = load_of_machine(root);
    FILE *file = fopen("proc/stat", "w");

    ck_assert_ptr_nonnull(file);
    fprintf(file, "cpu  %zu 4 6 999 8\ncpu%zu 1 2 3 %ld 4\ncpu%zu 1 2 3 699 4\nintr 5\n", cpu, cpu,
            3 * sysconf(_SC_CLK_TCK), cpu + 1);
    fclose(file);
    struct machine_load after = load_of_machine(root);

    ck_assert(remove("proc/stat") == 0 && remove("proc") == 0 && remove(root) == 0);
    after.wall_s = before.wall_s + 4;
    after.process_s = before.process_s + 1;
    const struct cores cores = load_cores(root, &before, &after);

    ck_assert_uint_eq(cores.mask, UINT64_C(1) << cpu % 64);
    ck_assert_uint_eq(cores.allowed, 1000);
    ck_assert_uint_eq(cores.idle, 750);
    ck_assert_uint_eq(cores.used, 250);
    ck_assert_uint_eq(cores.quota, NO_QUOTA);
    after.cgroup_s = before.cgroup_s + 10;
    ck_assert_uint_eq(load_cores(root, &before, &after).used, 2500);
}
END_TEST

START_TEST(reports__may_be_reordered_but_not_malformed)
{
    static struct links links;
    const uint8_t paused[REPORT_LEN + 1] = {4, [75] = 7}, opened[REPORT_LEN] = {2};
    const uint8_t unknown[REPORT_LEN] = {6};

    links_open(&links, &(struct identity){.size = 2}, 1);
    growth.reports[0] = (struct growth_report){.stage = GROWTH_PAUSED, .calls_count = 5};
    growth_on_message(&growth, &links, 1, paused, REPORT_LEN);
    growth_on_message(&growth, &links, 1, opened, REPORT_LEN);
    ck_assert_int_eq(links.failure.code, 0);
    ck_assert_int_eq(growth_common_stage(&growth, 2), GROWTH_PAUSED);
    ck_assert_uint_eq(growth_first_call(&growth, 2), 7);
    growth_on_message(&growth, &links, 1, _i == 1 ? unknown : paused, REPORT_LEN - 1 + (size_t)_i);
    ck_assert_int_lt(links.failure.code, 0);
    links_close(&links);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("growth");

    tcase_add_loop_test(tcase, threads__fit_the_free_cores_of_every_rank, 0,
                        sizeof cases / sizeof *cases);
    tcase_add_test(tcase, threads__are_as_many_as_the_paths_of_any_rank);
    tcase_add_test(tcase, a_thread__is_the_limit_only_if_busy_during_calls);
    tcase_add_test(tcase, idle_time__counts_only_within_the_affinity_mask);
    tcase_add_loop_test(tcase, reports__may_be_reordered_but_not_malformed, 0, 3);
    return run_tests(tcase);
}
