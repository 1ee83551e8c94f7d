/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* mkdtemp, nftw */

#include <cluster/util/cgroup.h>
#include <cluster/util/cpu_wait.h>
#include <cluster/util/text.h>
#include <cluster/util/usage.h>

#include <check.h>
#include <ftw.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static char root[64];

static void make_root(void)
{
    text_format(root, sizeof root, "/tmp/gradwire-cgroup-XXXXXX");
    ck_assert_ptr_nonnull(mkdtemp(root));
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static void remove_root(void)
{
    ck_assert_int_eq(nftw(root, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
}

static void put(const char *name, const char *text)
{
    char path[256];

    text_format(path, sizeof path, "%s/%s", root, name);
    for (char *slash = path + strlen(root); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700);
        *slash = '/';
    }
    FILE *file = fopen(path, "w");
    ck_assert_ptr_nonnull(file);
    fprintf(file, "%s\n", text);
    fclose(file);
}

START_TEST(cgroup__missing_or_malformed_files_mean_no_limit)
{
    ck_assert_double_infinite(cgroup_cpus(root));
    put("proc/self/cgroup", "nonsense\n1:cpu\n0::/");
    put("sys/fs/cgroup/cpu.max", "50000 0");
    put("sys/fs/cgroup/memory.max", "");
    ck_assert_double_infinite(cgroup_cpus(root));
    ck_assert_double_infinite(cgroup_memory_bytes(root));
}
END_TEST

START_TEST(cgroup__the_lowest_weight_counts)
{
    put("proc/self/cgroup", "0::/a/b");
    ck_assert_double_infinite(cgroup_cpu_weight(root));
    put("sys/fs/cgroup/a/b/cpu.weight", "100");
    ck_assert_double_eq_tol(cgroup_cpu_weight(root), 100, 1e-9);
    put("sys/fs/cgroup/a/cpu.idle", "1");
    ck_assert_double_eq_tol(cgroup_cpu_weight(root), 1, 1e-9);
}
END_TEST

START_TEST(cgroup__v1_shares_become_a_weight_except_at_the_root)
{
    put("proc/self/cgroup", "4:cpu,cpuacct:/a");
    put("sys/fs/cgroup/cpu/cpu.shares", "1024");
    ck_assert_double_eq(cgroup_cpu_weight(root), 100); /* a container's own group */
    put("sys/fs/cgroup/cpu/release_agent", "");
    ck_assert_double_infinite(cgroup_cpu_weight(root));
    put("sys/fs/cgroup/cpu/a/cpu.shares", "2");
    ck_assert_double_eq(cgroup_cpu_weight(root), 1);
}
END_TEST

START_TEST(cgroup__cached_files_do_not_reach_memory_high)
{
    struct cgroup_gauge gauge;

    put("proc/self/cgroup", "0::/a/b");
    ck_assert(!cgroup_gauge_open(&gauge, root));
    put("sys/fs/cgroup/a/memory.high", "1000");
    put("sys/fs/cgroup/a/memory.current", "1010");
    put("sys/fs/cgroup/a/memory.stat", "anon 510\ninactive_file 0\nactive_file 500");
    ck_assert(cgroup_gauge_open(&gauge, root));
    ck_assert_double_eq(cgroup_gauge_reached_limit(&gauge), 0);
    put("sys/fs/cgroup/a/memory.stat", "anon 1000\ninactive_file 5\nactive_file 5");
    ck_assert_double_eq(cgroup_gauge_reached_limit(&gauge), 1000);
}
END_TEST

START_TEST(cgroup__memory_high_of_any_ancestor_is_a_limit)
{
    put("proc/self/cgroup", "0::/a/b");
    put("sys/fs/cgroup/a/b/memory.high", "max");
    put("sys/fs/cgroup/a/b/memory.max", "8192");
    ck_assert_double_infinite(cgroup_memory_high_bytes(root));
    put("sys/fs/cgroup/a/memory.high", "4096");
    ck_assert_double_eq(cgroup_memory_bytes(root), 4096);
    put("sys/fs/cgroup/a/memory.high", "16384");
    ck_assert_double_eq(cgroup_memory_bytes(root), 8192);
}
END_TEST

START_TEST(cgroup__v2_takes_the_tightest_ancestor)
{
    put("proc/self/cgroup", "0::/a/b");
    put("sys/fs/cgroup/a/b/cpu.max", "max 100000");
    put("sys/fs/cgroup/a/cpu.max", "150000 100000");
    put("sys/fs/cgroup/cpu.max", "400000 100000");
    put("sys/fs/cgroup/a/b/memory.max", "4096");
    put("sys/fs/cgroup/a/memory.max", "max");
    put("sys/fs/cgroup/a/b/cpu.stat", "usage_usec 1000000");
    put("sys/fs/cgroup/a/cpu.stat", "usage_usec 2500000\nuser_usec 7");
    ck_assert_double_eq(cgroup_cpu_seconds(root), 2.5);
    ck_assert_double_eq(cgroup_cpus(root), 1.5);
    ck_assert_double_eq(cgroup_memory_bytes(root), 4096);
}
END_TEST

START_TEST(cgroup__v1_has_a_group_per_controller)
{
    put("proc/self/cgroup", "5:cpuset:/other\n4:cpu,cpuacct:/a\n3:memory:/b\n0::/");
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1");
    put("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000");
    put("sys/fs/cgroup/cpu/a/cpu.cfs_quota_us", "100000");
    put("sys/fs/cgroup/cpu/a/cpu.cfs_period_us", "50000");
    put("sys/fs/cgroup/cpu/other/cpu.cfs_quota_us", "1000");
    put("sys/fs/cgroup/cpu/other/cpu.cfs_period_us", "50000");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712");
    put("sys/fs/cgroup/memory/b/memory.limit_in_bytes", "8192");
    ck_assert_double_eq(cgroup_cpu_seconds(root), 0);
    put("sys/fs/cgroup/cpu/a/cpuacct.usage", "3000000000");
    ck_assert_double_eq(cgroup_cpu_seconds(root), 3);
    ck_assert_double_eq(cgroup_cpus(root), 2);
    ck_assert_double_eq(cgroup_memory_bytes(root), 8192);
}
END_TEST

START_TEST(cgroup__a_container_sees_its_group_at_the_mount_point)
{
    put("proc/self/cgroup", "3:memory:/docker/abc");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "8192");
    put("sys/fs/cgroup/memory/memory.soft_limit_in_bytes", "1024");
    ck_assert_double_eq(cgroup_memory_bytes(root), 8192);
    put("sys/fs/cgroup/memory/memory.stat", "rss 7\nhierarchical_memory_limit 4096");
    ck_assert_double_eq(cgroup_memory_bytes(root), 4096);
}
END_TEST

START_TEST(cgroup__the_pids_limit_is_the_one_that_leaves_least)
{
    double used;

    put("proc/self/cgroup", "0::/a/b");
    put("sys/fs/cgroup/a/b/pids.max", "max");
    ck_assert_double_infinite(cgroup_pids(root, &used));
    put("sys/fs/cgroup/a/b/pids.max", "50");
    put("sys/fs/cgroup/a/b/pids.current", "3");
    put("sys/fs/cgroup/a/pids.max", "500");
    ck_assert_double_eq(cgroup_pids(root, &used), 50);
    ck_assert_double_eq(used, 3);
    put("sys/fs/cgroup/a/pids.current", "500");
    ck_assert_double_eq(cgroup_pids(root, &used), 500);
    ck_assert_double_eq(used, 500);
}
END_TEST

START_TEST(usage__respects_the_limit_and_follows_a_wrapping_energy_counter)
{
    struct usage none = {.has_read = false}, usage = none;

    usage_read(&none, root);
    ck_assert(isnan(none.cpu_s) && isnan(none.free_bytes) && isnan(none.joules));
    put("proc/self/stat", "1 (a) b) S 4 5 6 7 8 9 10 11 12 13 250 50 16");
    put("proc/self/status", "Name: a\nVmRSS:\t 2 kB");
    put("proc/meminfo", "MemFree: 1 kB\nMemAvailable: 100 kB");
    put("proc/self/cgroup", "0::/");
    put("sys/fs/cgroup/memory.max", "10000");
    put("sys/class/powercap/intel-rapl:0/name", "package-0");
    put("sys/class/powercap/intel-rapl:0/max_energy_range_uj", "10000000");
    put("sys/class/powercap/intel-rapl:0/energy_uj", "9000000");
    usage_read(&usage, root);
    put("sys/class/powercap/intel-rapl:0/energy_uj", "4000000");
    usage_read(&usage, root);
    ck_assert_double_eq_tol(usage.cpu_s, 3, 1e-9);
    ck_assert_double_eq_tol(usage.free_bytes, 10000 - 2048, 1e-9);
    ck_assert_double_eq_tol(usage.joules, 5, 1e-9);
    ck_assert(isnan(usage_oom_kills(root)));
    put("proc/vmstat", "pgfault 7\noom_kill 3\nthp_fault_alloc 9");
    ck_assert_double_eq(usage_oom_kills(root), 3);
}
END_TEST

START_TEST(usage__the_commit_limit_counts_only_in_mode_2)
{
    put("proc/meminfo", "CommitLimit: 9000 kB\nCommitted_AS: 2000 kB");
    put("proc/self/status", "Name: a\nVmSize:\t 3200 kB");
    put("proc/sys/vm/admin_reserve_kbytes", "500");
    put("proc/sys/vm/user_reserve_kbytes", "1000");
    put("proc/sys/vm/overcommit_memory", "0");
    ck_assert_double_infinite(usage_commit_left(root));
    put("proc/sys/vm/overcommit_memory", "2");
    ck_assert_double_eq(usage_commit_left(root), (7000 - 500 - 100) * 1024);
    put("proc/meminfo", "CommitLimit: 9000 kB\nCommitted_AS: 9500 kB");
    ck_assert_double_eq(usage_commit_left(root), 0);
}
END_TEST

START_TEST(usage__huge_pages_count_only_if_always_on)
{
    put("sys/kernel/mm/transparent_hugepage/hpage_pmd_size", "2097152");
    put("sys/kernel/mm/transparent_hugepage/enabled", "always [madvise] never");
    ck_assert_double_eq(usage_huge_page_len(root), 0);
    put("sys/kernel/mm/transparent_hugepage/enabled", "[always] madvise never");
    ck_assert_double_eq(usage_huge_page_len(root), 2097152);
}
END_TEST

START_TEST(cpu_wait__returns_the_time_on_the_run_queue_once)
{
    const uint64_t ms = 1000000;
    struct cpu_wait wait;

    cpu_wait_open(&wait, root);
    ck_assert_uint_eq(cpu_wait_take_ns(&wait, 0), 0);
    cpu_wait_close(&wait);
    put("proc/thread-self/schedstat", "5000 100 7");
    cpu_wait_open(&wait, root);
    put("proc/thread-self/schedstat", "6000 130 8");
    ck_assert_uint_eq(cpu_wait_take_ns(&wait, ms), 30);
    put("proc/thread-self/schedstat", "malformed");
    ck_assert_uint_eq(cpu_wait_take_ns(&wait, 2 * ms), 0);
    put("proc/thread-self/schedstat", "7000 180 9");
    ck_assert_uint_eq(cpu_wait_take_ns(&wait, 2 * ms + 1), 0);
    ck_assert_uint_eq(cpu_wait_take_ns(&wait, 3 * ms), 50);
    cpu_wait_close(&wait);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("cgroup");
    TCase *tcase = tcase_create("cgroup");

    tcase_add_checked_fixture(tcase, make_root, remove_root);
    tcase_add_test(tcase, cgroup__missing_or_malformed_files_mean_no_limit);
    tcase_add_test(tcase, cgroup__the_lowest_weight_counts);
    tcase_add_test(tcase, cgroup__v2_takes_the_tightest_ancestor);
    tcase_add_test(tcase, cgroup__v1_has_a_group_per_controller);
    tcase_add_test(tcase, cgroup__a_container_sees_its_group_at_the_mount_point);
    tcase_add_test(tcase, cgroup__the_pids_limit_is_the_one_that_leaves_least);
    tcase_add_test(tcase, usage__respects_the_limit_and_follows_a_wrapping_energy_counter);
    tcase_add_test(tcase, cgroup__v1_shares_become_a_weight_except_at_the_root);
    tcase_add_test(tcase, cgroup__cached_files_do_not_reach_memory_high);
    tcase_add_test(tcase, cgroup__memory_high_of_any_ancestor_is_a_limit);
    tcase_add_test(tcase, usage__the_commit_limit_counts_only_in_mode_2);
    tcase_add_test(tcase, usage__huge_pages_count_only_if_always_on);
    tcase_add_test(tcase, cpu_wait__returns_the_time_on_the_run_queue_once);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
