/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* clearenv */

#include <coordinator/launch/launcher.h>

#include <cluster/util/cpus.h>
#include <cluster/util/text.h>

#include <check.h>
#include <stdlib.h>
#include <string.h>

#define SRUN     "SLURM_PROCID=2 SLURM_STEP_NUM_TASKS=4 SLURM_STEP_NUM_NODES=2 SLURM_JOB_ID=17 "
#define MPIRUN   "OMPI_COMM_WORLD_RANK=1 OMPI_COMM_WORLD_SIZE=3 "
#define URI      "OMPI_MCA_orte_hnp_uri=5.0;"
#define MPICH    "PMI_RANK=5 PMI_SIZE=8 "
#define UUID     "0f8fad5b-d9cb-469f-a165-70867728950e"
#define TORCHRUN "RANK=0 WORLD_SIZE=2 "

/* An environment, and "RANK/SIZE HOSTS JOB" or the error. */
static const char *const cases[][2] = {
    {SRUN "SLURM_STEP_NODELIST=a-b,c", "2/4 a-b 17"},
    {SRUN "SLURM_STEP_NODELIST=rack[2-3]-n[07,09].ib,login", "2/4 rack2-n07.ib 17"},
    {SRUN "SLURM_STEP_NODELIST=n[1", "2/4 n1 17"},
    {SRUN "SLURM_STEP_NODELIST=a,b MASTER_ADDR=b WORLD_SIZE=9", "2/4 b 17"},
    {SRUN "SLURM_STEP_NODELIST=a SLURM_STEP_NUM_NODES=1", "2/4 127.0.0.1 17"},
    {SRUN MPIRUN URI "tcp://198.51.100.7,203.0.113.9:80", "1/3 198.51.100.7,203.0.113.9 17"},
    {MPIRUN URI "tcp://198.51.100.1:80;tcp6://[2001:db8::7],[2001:db8::8]:81",
     "1/3 [2001:db8::7],[2001:db8::8],198.51.100.1 "},
    {MPIRUN URI "tcp://127.0.0.1,,x,198.51.100.7", "1/3 198.51.100.7 "},
    {MPIRUN URI "tcp://127.0.0.1:80 SLURM_JOB_NODELIST=n1", "1/3 127.0.0.1 "},
    {MPIRUN URI "tcp://198.51.100.7:80 MASTER_ADDR=b", "1/3 b "},
    {MPIRUN URI "tcp6://[2001:db8:",
     "MASTER_ADDR is not set: expected the host name or address of rank 0"},
    {MPIRUN "OMPI_COMM_WORLD_LOCAL_SIZE=3", "1/3 127.0.0.1 "},
    {SRUN MPIRUN TORCHRUN "MASTER_ADDR=::1 TORCHELASTIC_RUN_ID=x", "0/2 [::1] 17"},
    {TORCHRUN "MASTER_ADDR=a TORCHELASTIC_RUN_ID=../x", "0/2 a ---x"},
    {TORCHRUN "LOCAL_WORLD_SIZE=2 TORCHELASTIC_RUN_ID=none", "0/2 127.0.0.1 "},
    {TORCHRUN "LOCAL_WORLD_SIZE=2 TORCHELASTIC_RUN_ID=" UUID, "0/2 127.0.0.1 "},
    {TORCHRUN "MASTER_ADDR=a TORCHELASTIC_RUN_ID=" UUID, "0/2 a " UUID},
    {SRUN MPIRUN "SLURM_JOB_NODELIST=n[1-2] SLURM_STEP_NODELIST=n2", "1/3 n1 17"},
    {MPICH "MPI_LOCALNRANKS=8", "5/8 127.0.0.1 "},
    {SRUN MPICH "MPI_LOCALNRANKS=4 SLURM_JOB_NODELIST=n[1-2] SLURM_STEP_NODELIST=n2", "5/8 n1 17"},
    {SRUN "PMI_RANK=2 PMI_SIZE=4 SLURM_JOB_NODELIST=n[1-3] SLURM_STEP_NODELIST=n[2-3]",
     "2/4 n2 17"},
    {MPICH "MPI_LOCALNRANKS=4",
     "MASTER_ADDR is not set: expected the host name or address of rank 0"},
    {MPIRUN, "MASTER_ADDR is not set: expected the host name or address of rank 0"},
    {"JOB_COMPLETION_INDEX=2 WORLD_SIZE=3 MASTER_ADDR=job-0.job", "2/3 job-0.job "},
    {"JOB_COMPLETION_INDEX=2",
     "WORLD_SIZE is not set: expected the number of completions of this Job"},
    {TORCHRUN "RANK=2", "RANK=2: expected an integer from 0 to 1"},
    {TORCHRUN "RANK=-0", "RANK=-0: expected an integer from 0 to 1"},
    {TORCHRUN "WORLD_SIZE=1025", "WORLD_SIZE=1025: expected an integer from 1 to 1024"},
    {TORCHRUN "MASTER_ADDR=a MASTER_PORT=8x",
     "MASTER_PORT=8x: expected an integer from 1 to 65535"},
};

static struct launcher read_from(const char *environment, char result[LAUNCHER_WHY_MAX])
{
    static char words[512];
    struct launcher launcher = {0};

    clearenv();
    text_format(words, sizeof words, "%s", environment);
    for (char *word = strtok(words, " "); word; word = strtok(NULL, " "))
        putenv(word);
    if (launcher_read(&launcher, result) == 0) {
        text_format(result, LAUNCHER_WHY_MAX, "%u/%u", launcher.rank, launcher.size);
        for (size_t i = 0; i < launcher.hosts_count; i++)
            text_append(result, LAUNCHER_WHY_MAX, "%c%s", i > 0 ? ',' : ' ', launcher.hosts[i]);
        text_append(result, LAUNCHER_WHY_MAX, " %s", launcher.job);
    }
    return launcher;
}

START_TEST(launcher__reads_the_environment)
{
    char result[LAUNCHER_WHY_MAX];

    read_from(cases[_i][0], result);
    ck_assert_str_eq(result, cases[_i][1]);
}
END_TEST

START_TEST(launcher__job_steps_get_their_own_ports)
{
    char result[LAUNCHER_WHY_MAX];
    uint32_t port = read_from(SRUN "MASTER_ADDR=a SLURM_STEP_ID=0", result).port;

    ck_assert_uint_eq(port / 10000, 2);
    ck_assert_uint_ne(read_from(SRUN "MASTER_ADDR=a SLURM_STEP_ID=1", result).port, port);
    ck_assert_uint_eq(read_from(SRUN "MASTER_ADDR=a MASTER_PORT=9", result).port, 9);
}
END_TEST

START_TEST(launcher__local_ranks_share_the_cpus)
{
    char result[LAUNCHER_WHY_MAX];

    ck_assert_uint_eq(read_from("RANK=0 WORLD_SIZE=1024 LOCAL_WORLD_SIZE=1024", result).cpus, 1);
    ck_assert_uint_eq(read_from(SRUN "MASTER_ADDR=a SLURM_CPUS_ON_NODE=2", result).cpus, 1);
    ck_assert_uint_eq(read_from(SRUN "MASTER_ADDR=a SLURM_CPUS_PER_TASK=9999", result).cpus,
                      cpus_available());
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("launcher");
    TCase *tcase = tcase_create("launcher");
    SRunner *runner;
    int failed;

    tcase_add_loop_test(tcase, launcher__reads_the_environment, 0, sizeof cases / sizeof *cases);
    tcase_add_test(tcase, launcher__job_steps_get_their_own_ports);
    tcase_add_test(tcase, launcher__local_ranks_share_the_cpus);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
