/* SPDX-License-Identifier: MIT */
#include "options.h"

#include "../error.h"
#include <cluster/util/numbers.h>

#include <cluster/access/joining.h>
#include <cluster/member/peering.h>
#include <cluster/runtime/impair.h>
#include <cluster/runtime/process.h>
#include <cluster/runtime/shared_memory.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

static_assert((int)GRADWIRE_MODE_SYNC == ELASTIC_SYNC && (int)GRADWIRE_MODE_LOCAL == ELASTIC_LOCAL,
              "the public values are those on the wire");
static_assert((int)GRADWIRE_MERGE_MEAN == MERGE_MEAN &&
                  (int)GRADWIRE_MERGE_EQUALIZE == MERGE_EQUALIZE,
              "as are these");
static_assert((int)GRADWIRE_OPTIMIZER_SGD == OPTIMIZER_SGD &&
                  (int)GRADWIRE_OPTIMIZER_ADAPTIVE == OPTIMIZER_ADAPTIVE &&
                  (int)GRADWIRE_OPTIMIZER_ORTHOGONAL == OPTIMIZER_ORTHOGONAL,
              "and these");
static_assert((int)GRADWIRE_ELASTIC_MEMBERS_MAX == ELASTIC_MEMBERS_MAX, "and this limit");
static_assert((int)GRADWIRE_ELASTIC_DESCRIPTION_MAX == ELASTIC_DESCRIPTION_MAX, "and this");
static_assert((int)GRADWIRE_ELASTIC_LEAVES_MAX == TREE_LEAVES_MAX, "and this");

enum { THREADS_MAX = 4096 };

static int check_tensors(const struct gradwire_elastic_options *options)
{
    size_t end = 0;

    if (options->tensors_count > 0 && !options->tensors)
        return error_set(GRADWIRE_EINVAL, "tensors is NULL, but has a count");
    for (size_t i = 0; i < options->tensors_count; i++) {
        const struct gradwire_tensor *tensor = &options->tensors[i];
        const enum gradwire_dtype dtype = tensor->dtype;

        if (tensor->first < end || tensor->first > options->count ||
            (tensor->columns > 0 &&
             tensor->rows > (options->count - tensor->first) / tensor->columns)) {
            return error_set(
                GRADWIRE_EINVAL,
                "tensor %zu has %zu x %zu floats from %zu on (allowed: within %zu to %zu)", i,
                tensor->rows, tensor->columns, tensor->first, end, options->count);
        }
        if (dtype != GRADWIRE_F32 && dtype != GRADWIRE_BF16 && dtype != GRADWIRE_F16) {
            return error_set(GRADWIRE_EINVAL, "tensor %zu has dtype %d (allowed: F32, BF16, F16)",
                             i, (int)dtype);
        }
        end = tensor->first + tensor->rows * tensor->columns;
    }
    return 0;
}

/* The default differs from mode auto only in `avoids_rounds`. */
static enum elastic_mode mode_of(const struct gradwire_elastic_options *options)
{
    const bool is_auto =
        options->mode == GRADWIRE_MODE_DEFAULT || options->mode == GRADWIRE_MODE_AUTO;

    return is_auto ? ELASTIC_AUTO : (enum elastic_mode)options->mode;
}

static int read_codec(enum codec_kind *codec, const struct gradwire_elastic_options *options)
{
    const char *name = options->codec;

    if (name && !codec_parse_dense(name, codec) && !codec_parse_rotated(name, codec))
        return error_set(
            GRADWIRE_EINVAL,
            "unknown codec '%s' (allowed: f32, bf16, f16, int8, int4, rot8, rot6, rot4)", name);
    if (codec_is_rotated(*codec) && mode_of(options) != ELASTIC_AUTO)
        return error_set(GRADWIRE_EINVAL,
                         "the codec %s compresses gradients, so it needs mode auto, not %s", name,
                         elastic_mode_name(mode_of(options)));
    if (codec_is_rotated(*codec) && options->parameters == 0)
        return error_set(GRADWIRE_EINVAL, "the codec %s needs the number of parameters", name);
    if (*codec != CODEC_F32 && options->mode == GRADWIRE_MODE_SYNC)
        return error_set(GRADWIRE_EINVAL, "mode sync is exact and takes no codec; use mode local");
    return 0;
}

int options_read_model(struct elastic_model *out, const struct gradwire_elastic_options *options)
{
    const char *description = options->description ? options->description : "";
    enum codec_kind codec = CODEC_F32;

    if (options->count == 0 || options->count >= UINT64_C(1) << 40)
        return error_set(GRADWIRE_EINVAL, "count is %zu (allowed: 1 to 2^40 - 1)", options->count);
    if (options->parameters > options->count)
        return error_set(GRADWIRE_EINVAL, "parameters is %zu (allowed: up to count, which is %zu)",
                         options->parameters, options->count);
    if ((unsigned)options->mode > GRADWIRE_MODE_AUTO)
        return error_set(GRADWIRE_EINVAL, "unknown mode %d (allowed: default, sync, local, auto)",
                         (int)options->mode);
    if (read_codec(&codec, options) < 0)
        return GRADWIRE_EINVAL;
    if (options->hands_in_early && (options->tensors_count == 0 || options->parameters == 0))
        return error_set(GRADWIRE_EINVAL,
                         "hands_in_early needs a list of tensors and the number of parameters");
    if ((unsigned)options->merge >= ELASTIC_MERGES)
        return error_set(GRADWIRE_EINVAL, "unknown merge rule %d (allowed: auto, mean, equalize)",
                         (int)options->merge);
    if (options->merge == GRADWIRE_MERGE_EQUALIZE && options->mode == GRADWIRE_MODE_SYNC)
        return error_set(GRADWIRE_EINVAL,
                         "mode sync is exact and takes no merge rule; use mode local");
    if (options->merge == GRADWIRE_MERGE_EQUALIZE && options->tensors_count == 0)
        return error_set(GRADWIRE_EINVAL, "the merge rule equalize needs a list of tensors");
    if (options->optimizer >= ELASTIC_OPTIMIZERS) {
        return error_set(GRADWIRE_EINVAL,
                         "optimizer is %" PRIu64
                         " (allowed: 0 unknown, 1 sgd, 2 adaptive, 3 orthogonal)",
                         options->optimizer);
    }
    if (strlen(description) >= sizeof out->description)
        return error_set(GRADWIRE_EINVAL, "the description has %zu bytes (allowed: up to %zu)",
                         strlen(description), sizeof out->description - 1);
    /* Only rounds can use such a codec, so naming it asks for them. */
    const bool compresses_deltas = codec != CODEC_F32 && !codec_is_rotated(codec);

    *out = (struct elastic_model){.count = options->count,
                                  .mode = mode_of(options),
                                  .avoids_rounds =
                                      options->mode == GRADWIRE_MODE_DEFAULT && !compresses_deltas,
                                  .merge = (enum elastic_merge)options->merge,
                                  .parameters = options->parameters,
                                  .hands_in_early = options->hands_in_early != 0,
                                  .is_fine_tuning = options->is_fine_tuning != 0,
                                  .optimizer = (enum elastic_optimizer)options->optimizer,
                                  .codec = options->codec ? codec : STRATEGY_CODEC_AUTO};
    for (size_t i = 0; description[i]; i++) {
        const bool is_control = (unsigned char)description[i] < ' ' && description[i] != '\n';

        out->description[i] = is_control ? '?' : description[i];
    }
    return check_tensors(options);
}

int options_draw_number(uint64_t *out)
{
    if (getrandom(out, sizeof *out, 0) != sizeof *out)
        return error_set(GRADWIRE_ESYS, "cannot get random bytes: %s", strerror(errno));
    *out |= 1;
    return 0;
}

static int read_identity(struct worker_config *worker,
                         const struct gradwire_elastic_options *options)
{
    if (options->name && !body_name_ok(options->name))
        return error_set(GRADWIRE_EINVAL,
                         "invalid name '%s' (allowed: 1 to 63 of A-Z a-z 0-9 . _ -)",
                         options->name);
    process_choose_name(worker->name, options->name);
    worker->threads = options->threads > THREADS_MAX ? THREADS_MAX : options->threads;
    worker->threads += worker->threads == 0;
    return options_draw_number(&worker->instance); /* 0 owns the free samples */
}

static int read_access(struct worker_config *worker, struct host_config *host,
                       uint8_t key[RDT_KEY_BYTES], const struct gradwire_elastic_options *options)
{
    struct joining joining = {.coordinator = options->coordinator,
                              .key_file = options->key_file,
                              .is_launched = options->is_launched != 0};
    char why[ERROR_TEXT_MAX];
    const bool is_read = joining_read(&joining, worker, why, sizeof why);

    if (is_read) {
        if (joining.key.source != JOB_KEY_TICKET)
            worker_config_follow_address_file(worker);
        memcpy(key, joining.key.bytes, RDT_KEY_BYTES);
        host->key = job_key_bytes(&joining.key) ? key : NULL;
        host->key_finder = joining.key_finder;
        host->bind = options->is_local ? rdt_addr_v4(127, 0, 0, 1, 0) : joining.bind;
        host->handshake_ns = worker->resolver || worker->peers_count > 1 ? worker_handshake_ns : 0;
    }
    rdt_wipe(&joining, sizeof joining);
    return is_read ? 0 : error_set(GRADWIRE_EINVAL, "%s", why);
}

/* A member cannot tell a coordinator that will be restarted from one that has finished the run
 * during an outage.  This is enough to reboot its machine, and to start it again by hand. */
static const uint64_t default_rejoin_ns = UINT64_C(1800000) * NS_PER_MS;

int options_read_network(struct worker_config *worker, struct host_config *host,
                         uint8_t key[RDT_KEY_BYTES], const struct gradwire_elastic_options *options)
{
    const bool waits = options->wait_ms > 0 && options->wait_ms < INT64_MAX / NS_PER_MS;
    char reason[IMPAIR_WHY_MAX];

    worker->is_in_script = true;
    worker->wait_ns = waits ? (uint64_t)options->wait_ms * NS_PER_MS : UINT64_MAX;
    worker->rejoin_ns = waits ? 0 : default_rejoin_ns;
    *host = (struct host_config){.listen = true,
                                 .is_embedded = true,
                                 .connections_max = PEERING_CONNECTIONS_MAX,
                                 .impair = options->impair};
    if (read_access(worker, host, key, options) < 0)
        return GRADWIRE_EINVAL;
    const char *tcp = getenv("GRADWIRE_TCP");

    if (tcp && strcmp(tcp, "1") == 0)
        host->tcp = HOST_TCP_DIAL;
    else if (tcp && strcmp(tcp, "prefer") == 0)
        host->tcp = HOST_TCP_PREFER;
    else if (tcp && tcp[0] && strcmp(tcp, "0") != 0)
        return error_set(GRADWIRE_EINVAL, "GRADWIRE_TCP is \"%.20s\" (allowed: 0, 1 or prefer)",
                         tcp);
    if (options->impair && !impair_check(options->impair, reason))
        return error_set(GRADWIRE_EINVAL, "impair: %s", reason);
    const char *packing = getenv(PACKING_VARIABLE), *zone = getenv(ZONE_VARIABLE);
    const char *sharing = getenv(SHARED_MEMORY_VARIABLE);

    if (!packing_parse(&worker->packing, packing, host->key != NULL))
        return error_set(GRADWIRE_EINVAL, PACKING_INVALID, packing);
    if (!zone_name_parse(zone, &worker->zone))
        return error_set(GRADWIRE_EINVAL, ZONE_INVALID, zone);
    if (!shared_memory_parse(&host->may_share_memory, sharing))
        return error_set(GRADWIRE_EINVAL, SHARED_MEMORY_INVALID, sharing);
    return read_identity(worker, options);
}

int options_read_pass(struct pass_settings *out, struct pass_place *place,
                      const struct gradwire_pass *given, enum elastic_mode mode)
{
    struct gradwire_pass pass;
    const int err = error_check_struct(&pass, sizeof pass, given, "gradwire_pass");

    if (err < 0)
        return err;
    *out = (struct pass_settings){
        .samples = pass.samples,
        .data_hash = pass.data_hash,
        .epochs = pass.epochs > 0 ? pass.epochs : 1,
        .batch = pass.batch,
        .micro_batch =
            pass.micro_batch > 0 && pass.micro_batch < pass.batch ? pass.micro_batch : pass.batch,
        .steps = pass.steps,
        .has_own_data = pass.own_data != 0,
        .avoids_single_samples = pass.avoids_single_samples != 0};
    *place = (struct pass_place){pass.number, pass.planned_steps};
    if (pass.steps > 0 && pass.samples > 0 && pass.batch > 0)
        out->epochs = (uint32_t)((pass.steps - 1) / ((pass.samples - 1) / pass.batch + 1) + 1);
    if (pass.samples == 0 || !pass_settings_are_valid(out)) {
        return error_set(GRADWIRE_EINVAL,
                         "cannot make steps of %" PRIu32 " samples in micro-batches of %" PRIu32
                         " from %" PRIu64 " samples (allowed: at least 1 of each, and up to %d "
                         "micro-batches in a step)",
                         out->batch, out->micro_batch, pass.samples, TREE_LEAVES_MAX);
    }
    if (out->has_own_data && mode != ELASTIC_LOCAL)
        return error_set(GRADWIRE_EINVAL, "members with data of their own need mode local, not %s",
                         elastic_mode_name(mode));
    return 0;
}

int options_read_costs(struct division *out, const struct gradwire_pass *given)
{
    struct gradwire_pass pass;
    const int err = error_check_struct(&pass, sizeof pass, given, "gradwire_pass");

    if (err < 0 || (!pass.costs && pass.costs_count == 0))
        return err;
    const size_t count = pass.costs ? pass.costs_count : 0;

    if (count == 0 || count % pass.samples != 0)
        return error_set(GRADWIRE_EINVAL,
                         "there are %zu costs; expected a multiple of the %" PRIu64 " samples",
                         count, pass.samples);
    if (pass.own_data)
        return error_set(GRADWIRE_EINVAL, "costs divide shared data, so they exclude own_data");
    if (pass.batch > ELASTIC_COSTS_BATCH_MAX)
        return error_set(GRADWIRE_EINVAL, "batch is %" PRIu32 "; with costs the maximum is %d",
                         pass.batch, ELASTIC_COSTS_BATCH_MAX);
    for (size_t i = 0; i < count; i++)
        if (!isfinite(pass.costs[i]) || pass.costs[i] <= 0)
            return error_set(GRADWIRE_EINVAL, "costs[%zu] is %g; expected a positive number", i,
                             (double)pass.costs[i]);
    if (!division_open(out, pass.costs, count, pass.batch))
        return error_set(GRADWIRE_ENOMEM, "not enough memory for %zu costs", count);
    return 0;
}
