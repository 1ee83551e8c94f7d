/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/launcher.h>

#include <cluster/runtime/interfaces.h>
#include <cluster/util/cpus.h>
#include <cluster/util/text.h>
#include <coordinator/membership/members.h>
#include <nn/data.h>

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Ports derived from a job's ID lie below the kernel's ephemeral range. */
enum { PORT_DEFAULT = 7171, PORT_FIRST = 20000, PORT_COUNT = 10000, CPUS_MAX = 1 << 20 };

/* What differs between the launchers, apart from the rank and size. */
struct placement {
    uint32_t local_ranks;         /* on this machine */
    uint32_t local_cpus;          /* shared by them */
    char host[LAUNCHER_HOST_MAX]; /* where rank 0 runs by default; "": unknown */
    char id[LAUNCHER_HOST_MAX];   /* distinguishes simultaneous launches; "": unknown */
    struct rdt_addr addrs[INTERFACES_SELECT_MAX]; /* instead of `host`, all those of its machine */
    size_t addrs_count;
};

static const char *variable(const char *name)
{
    const char *text = getenv(name);

    return text ? text : "";
}

/* Leaves `out` unchanged if the variable is unset or empty. */
static int read_number(const char *name, uint32_t min, uint32_t max, uint32_t *out, char *why)
{
    const char *text = variable(name);
    char *end;
    unsigned long value = strtoul(text, &end, 10);

    if (!text[0])
        return 0;
    if (!isdigit((unsigned char)text[0]) || *end || value < min || value > max) {
        text_format(why, LAUNCHER_WHY_MAX, "%s=%.100s: expected an integer from %u to %u", name,
                    text, min, max);
        return -1;
    }
    *out = (uint32_t)value;
    return 0;
}

/* The first name of a Slurm host list: "rack[2-3]-n[07,09],login" gives "rack2-n07". */
static void first_host(const char *list, char host[LAUNCHER_HOST_MAX])
{
    while (*list && *list != ',') {
        if (*list == '[') {
            list++;
            text_append(host, LAUNCHER_HOST_MAX, "%.*s", (int)strcspn(list, ",-]"), list);
            list += strcspn(list, "]");
            list += *list == ']';
        } else {
            text_append(host, LAUNCHER_HOST_MAX, "%c", *list++);
        }
    }
}

static int place_torchrun(struct placement *place, uint32_t size, char *why)
{
    return read_number("LOCAL_WORLD_SIZE", 1, size, &place->local_ranks, why);
}

/* With oob_tcp_if_exclude, mpirun lists loopback too.  Rank 0 would then listen only there, so it
 * counts only if there is no other address. */
static void add_mpirun_address(struct placement *place, const struct rdt_addr *addr)
{
    if (rdt_addr_is_loopback(addr))
        text_format(place->host, sizeof place->host, "127.0.0.1");
    else
        place->addrs[place->addrs_count++] = *addr;
}

/* The addresses of mpirun itself: "JOB;tcp://10.0.0.1,10.1.0.1:PORT;tcp6://[fd00::1]:PORT". */
static void read_mpirun_addresses(struct placement *place, const char *scheme)
{
    const char *at = strstr(variable("OMPI_MCA_orte_hnp_uri"), scheme);

    if (!at)
        return;
    at += strlen(scheme);
    while (place->addrs_count < INTERFACES_SELECT_MAX) {
        const size_t bracketed_len = at[0] == '[' ? strcspn(at, "]") : 0;
        const size_t len = bracketed_len + strcspn(at + bracketed_len, ",:;");
        char text[LOOKUP_TEXT_MAX];
        struct rdt_addr addr;

        text_format(text, sizeof text, "%.*s:0", (int)len, at);
        if (rdt_addr_parse(&addr, text) == 0)
            add_mpirun_address(place, &addr);
        if (at[len] != ',')
            return;
        at += len + 1;
    }
}

static int place_mpirun(struct placement *place, uint32_t size, char *why)
{
    first_host(variable("SLURM_JOB_NODELIST"), place->host);
    read_mpirun_addresses(place, "tcp://");
    read_mpirun_addresses(place, "tcp6://");
    /* The affinity mask of a bound rank is not shared by all local ranks. */
    if (variable("OMPI_MCA_orte_bound_at_launch")[0])
        place->local_cpus = (uint32_t)sysconf(_SC_NPROCESSORS_ONLN);
    text_format(place->id, sizeof place->id, "%s", variable("PMIX_NAMESPACE"));
    return read_number("OMPI_COMM_WORLD_LOCAL_SIZE", 1, size, &place->local_ranks, why);
}

static int place_srun(struct placement *place, uint32_t size, char *why)
{
    uint32_t machines = size, task_cpus = 0;

    if (read_number("SLURM_STEP_NUM_NODES", 1, size, &machines, why) < 0 ||
        read_number("SLURM_CPUS_ON_NODE", 1, CPUS_MAX, &place->local_cpus, why) < 0 ||
        read_number("SLURM_CPUS_PER_TASK", 1, CPUS_MAX, &task_cpus, why) < 0)
        return -1;
    place->local_ranks = (size + machines - 1) / machines;
    if (task_cpus > 0)
        place->local_cpus = task_cpus * place->local_ranks;
    first_host(variable("SLURM_STEP_NODELIST"), place->host);
    text_format(place->id, sizeof place->id, "%s.%s", variable("SLURM_JOB_ID"),
                variable("SLURM_STEP_ID"));
    return 0;
}

/* Inside Slurm, the step variables describe MPICH's proxies, of which each machine has one. */
static int place_pmi(struct placement *place, uint32_t size, char *why)
{
    /* srun --mpi=pmi2 sets the same rank and size itself. */
    if (!variable("MPI_LOCALNRANKS")[0] && variable("SLURM_STEP_NUM_TASKS")[0])
        return place_srun(place, size, why);
    first_host(variable("SLURM_JOB_NODELIST"), place->host);
    text_format(place->id, sizeof place->id, "%s", variable("SLURM_JOB_ID"));
    return read_number("MPI_LOCALNRANKS", 1, size, &place->local_ranks, why);
}

/* Innermost first: srun may start mpirun's daemons, and either may start torchrun. */
static const struct kind {
    const char *rank;
    const char *size;
    int (*place)(struct placement *place, uint32_t size, char *why);
} kinds[] = {
    {"RANK", "WORLD_SIZE", place_torchrun},
    {"OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE", place_mpirun},
    {"PMI_RANK", "PMI_SIZE", place_pmi},
    /* Not SLURM_NTASKS: a batch script has that and SLURM_PROCID even without srun. */
    {"SLURM_PROCID", "SLURM_STEP_NUM_TASKS", place_srun},
    /* An indexed Job of Kubernetes sets only the rank, and its manifest sets the rest. */
    {"JOB_COMPLETION_INDEX", "WORLD_SIZE", place_torchrun},
};

static const struct kind *find_kind(void)
{
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        if (variable(kinds[i].rank)[0] && variable(kinds[i].size)[0])
            return &kinds[i];
    }
    return NULL;
}

bool launcher_is_present(void)
{
    return find_kind();
}

/* Takes the first of them, as many as launcher_format_addresses can write. */
static void set_hosts(struct launcher *launcher, const struct rdt_addr *addrs, size_t count)
{
    size_t total_len = 0;

    launcher->hosts_count = 0;
    for (size_t i = 0; i < count && i < LOOKUP_ADDRS_MAX; i++) {
        char *host = launcher->hosts[i];

        rdt_addr_format(&addrs[i], host);
        *strrchr(host, ':') = '\0';
        total_len += strlen(host) + strlen(":65535,");
        if (total_len >= LOOKUP_TEXT_MAX)
            return;
        launcher->hosts_count++;
    }
}

static int read_hosts(struct launcher *launcher, struct placement *place, char *why)
{
    const char *given = variable("MASTER_ADDR"), *host = given[0] ? given : place->host;
    const bool is_one_machine = place->local_ranks == launcher->size;

    if (!is_one_machine && !given[0] && place->addrs_count > 0) {
        const size_t count =
            interfaces_select(place->addrs, place->addrs_count, ADDRESSES_OF_INTERFACES);

        set_hosts(launcher, place->addrs, count);
        return 0;
    }
    if (is_one_machine || strcmp(host, "localhost") == 0)
        host = "127.0.0.1";
    if (!host[0]) {
        text_format(why, LAUNCHER_WHY_MAX,
                    "MASTER_ADDR is not set: expected the host name or address of rank 0");
        return -1;
    }
    text_format(launcher->hosts[0], LAUNCHER_HOST_MAX,
                strchr(host, ':') && host[0] != '[' ? "[%s]" : "%s", host);
    launcher->hosts_count = 1;
    return 0;
}

static int read_port(struct launcher *launcher, const struct placement *place, char *why)
{
    launcher->port = PORT_DEFAULT;
    if (place->id[0])
        launcher->port =
            PORT_FIRST + (uint32_t)(nn_hash64(place->id, strlen(place->id)) % PORT_COUNT);
    return read_number("MASTER_PORT", 1, UINT16_MAX, &launcher->port, why);
}

static bool is_uuid(const char *text)
{
    static const char pattern[] = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

    for (size_t i = 0; i < sizeof pattern; i++) {
        if (pattern[i] == 'x' ? !isxdigit((unsigned char)text[i]) : text[i] != pattern[i])
            return false;
    }
    return true;
}

static void read_job(char job[LAUNCHER_JOB_MAX], bool is_one_machine)
{
    const char *id = variable("SLURM_JOB_ID"), *run_id = variable("TORCHELASTIC_RUN_ID");
    /* On one machine, torchrun invents a UUID at each launch. */
    const bool is_chosen = strcmp(run_id, "none") != 0 && !(is_one_machine && is_uuid(run_id));

    if (!id[0] && is_chosen)
        id = run_id;
    text_format(job, LAUNCHER_JOB_MAX, "%s", id);
    for (char *at = job; *at; at++) {
        if (!isalnum((unsigned char)*at))
            *at = '-';
    }
}

int launcher_read(struct launcher *launcher, char why[LAUNCHER_WHY_MAX])
{
    const struct kind *kind = find_kind();
    const uint32_t available = cpus_available();
    struct placement place = {.local_ranks = 1, .local_cpus = available};
    const bool is_in_pod = variable("JOB_COMPLETION_INDEX")[0];

    if (!kind && is_in_pod) {
        text_format(why, LAUNCHER_WHY_MAX,
                    "WORLD_SIZE is not set: expected the number of completions of this Job");
        return -1;
    }
    if (!kind) {
        text_format(why, LAUNCHER_WHY_MAX,
                    "launch found no rank in the environment: start it with srun, mpirun or "
                    "torchrun --no-python, or set RANK, WORLD_SIZE and MASTER_ADDR");
        return -1;
    }
    *launcher = (struct launcher){.size = 1};
    if (read_number(kind->size, 1, COORD_NODES_MAX, &launcher->size, why) < 0 ||
        read_number(kind->rank, 0, launcher->size - 1, &launcher->rank, why) < 0 ||
        kind->place(&place, launcher->size, why) < 0)
        return -1;
    launcher->local_ranks = place.local_ranks;
    launcher->restarts_alone = is_in_pod && !variable("TORCHELASTIC_RUN_ID")[0];
    launcher->cpus =
        place.local_cpus > place.local_ranks ? place.local_cpus / place.local_ranks : 1;
    if (launcher->cpus > available)
        launcher->cpus = available;
    read_job(launcher->job, place.local_ranks == launcher->size);
    return read_hosts(launcher, &place, why) < 0 ? -1 : read_port(launcher, &place, why);
}

void launcher_avoid_own_bridges(struct launcher *launcher)
{
    struct lookup_result found;
    char text[LOOKUP_TEXT_MAX];

    if (launcher->rank == 0 || launcher->hosts_count > 1)
        return;
    launcher_format_addresses(launcher, text);
    lookup_resolve(&found, text);
    const size_t count = interfaces_select(found.addrs, found.count, ADDRESSES_OF_NAME);

    /* Otherwise the name stays, since its addresses change when a pod is replaced. */
    if (count < found.count)
        set_hosts(launcher, found.addrs, count);
}

void launcher_format_addresses(const struct launcher *launcher, char out[LOOKUP_TEXT_MAX])
{
    out[0] = '\0';
    for (size_t i = 0; i < launcher->hosts_count; i++) {
        text_append(out, LOOKUP_TEXT_MAX, "%s%s:%u", i > 0 ? "," : "", launcher->hosts[i],
                    launcher->port);
    }
}
