/* SPDX-License-Identifier: MIT */
#include <blocks/matrix_device.h>

#include <blocks/device_panels.h>
#include <cluster/proto/ops/op.h>
#include <cluster/runtime/background.h>
#include <cluster/util/text.h>
#include <nn/internal/device_product.h>
#include <nn/internal/screening.h>

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { IDLE_LANES_MAX = 256 };

/* Eight cores need about four seconds for this block_cost, and a driver about one to start. */
static const uint64_t long_job_cost = UINT64_C(1) << 41;

enum state { STATE_CLOSED, STATE_OPEN, STATE_FAILED };

enum work { WORK_PRODUCTS, WORK_SEARCHES, WORKS };

struct proof {
    int status;
    struct nn_error error;
    atomic_bool has_warned;
};

struct matrix_device {
    struct device_choice choice;
    _Atomic uint64_t noted_cost;
    _Atomic bool has_opener;
    pthread_t opener;

    /* Itself, or the device that had opened the same card before.  Only a holder's rest counts. */
    struct matrix_device *_Atomic holder;
    struct matrix_device *next_holder;
    uint32_t references;

    _Atomic enum state state;
    _Atomic bool has_warning, has_been_open;
    struct chosen_device chosen; /* constant once has_been_open is set, as are the next three */
    struct device_panels *panels;
    struct proof proofs[WORKS];
    uint64_t spared_len;

    pthread_mutex_t lock; /* for the rest, and for changes of the state */
    struct nn_lane *idle_lanes[IDLE_LANES_MAX];
    uint32_t idle_count;
    bool has_left_tiles;
    struct nn_error failure; /* starts with the device's name */
};

/* For the list and the references.  It is held while a card is proved. */
static pthread_mutex_t holders_lock = PTHREAD_MUTEX_INITIALIZER;
static struct matrix_device *holders;

int matrix_device_new(struct matrix_device **out, struct device_choice choice)
{
    struct matrix_device *device = NULL;

    if (choice.kind != DEVICE_CPU) {
        device = calloc(1, sizeof *device);
        if (!device)
            return NN_ENOMEM;
        device->choice = choice;
        device->holder = device;
        device->references = 1;
        pthread_mutex_init(&device->lock, NULL);
    }
    *out = device;
    return 0;
}

static void drop(struct matrix_device *device)
{
    struct matrix_device **place = &holders;

    if (--device->references > 0)
        return;
    while (*place && *place != device)
        place = &(*place)->next_holder;
    if (*place)
        *place = device->next_holder;
    while (device->idle_count > 0)
        nn_lane_free(device->idle_lanes[--device->idle_count]);
    device_panels_free(device->panels);
    chosen_device_close(&device->chosen);
    pthread_mutex_destroy(&device->lock);
    free(device);
}

void matrix_device_free(struct matrix_device *device)
{
    if (!device)
        return;
    if (device->has_opener)
        pthread_join(device->opener, NULL);
    pthread_mutex_lock(&holders_lock);
    if (device->holder != device)
        drop(device->holder);
    drop(device);
    pthread_mutex_unlock(&holders_lock);
}

/* ---------- opening ---------- */

/* Compares the device with the CPU on small tiles.  A failure ends only the lane of its proof. */
static int prove_works(struct matrix_device *device, struct nn_error *error)
{
    static int (*const prove[WORKS])(struct nn_lane *, struct nn_error *) = {
        [WORK_PRODUCTS] = nn_lane_prove_products, [WORK_SEARCHES] = nn_screen_prove};
    const struct nn_lane_config config = {.spared_len = device->spared_len};
    int err = 0;

    for (enum work work = 0; work < WORKS && err == 0; work++) {
        struct proof *proof = &device->proofs[work];
        struct nn_lane *lane = NULL;

        err = nn_lane_open(&lane, device->chosen.device, config, error);
        if (err < 0)
            return err;
        proof->status = prove[work](lane, error);
        proof->error = *error;
        nn_lane_free(lane);
        err = proof->status == NN_ENOMEM ? NN_ENOMEM : 0; /* a full card has failed neither */
    }
    return err == 0 && device->proofs[WORK_PRODUCTS].status < 0
               ? device->proofs[WORK_SEARCHES].status
               : err;
}

/* The panels leave a quarter of the process's budget to the lanes. */
static int open_panels(struct matrix_device *device, struct nn_error *error)
{
    const struct nn_lane_config config = {.spared_len = device->spared_len / 4 * 5};
    struct nn_lane *lane = NULL;

    *error = (struct nn_error){.text = "not enough memory"};
    const int err = nn_lane_open(&lane, device->chosen.device, config, error);
    return err < 0 ? err : device_panels_open(&device->panels, lane);
}

static int take_card(void *user, const struct chosen_device *chosen, struct nn_error *error)
{
    struct matrix_device *device = user, *holder = holders;

    while (holder && strcmp(holder->chosen.label, chosen->label) != 0)
        holder = holder->next_holder;
    if (holder) {
        holder->references++;
        device->holder = holder;
        return 0;
    }
    device->spared_len = nn_device_report(chosen->device).spared_len;
    const int err = prove_works(device, error);

    return err < 0 ? err : open_panels(device, error);
}

static int open_proven(struct matrix_device *device)
{
    int err = chosen_device_open(&device->chosen, device->choice, &device->failure);

    if (err < 0)
        return err;
    pthread_mutex_lock(&holders_lock);
    err = chosen_device_prove(&device->chosen, take_card, device, NULL, &device->failure);
    if (device->holder != device) {
        chosen_device_close(&device->chosen);
    } else if (err == 0) {
        device->next_holder = holders;
        holders = device;
        device->has_been_open = true;
        device->state = STATE_OPEN;
    }
    pthread_mutex_unlock(&holders_lock);
    return err;
}

/* A named device that was busy may be free for the next job. */
static void *open_once(void *arg)
{
    struct matrix_device *device = arg;

    pthread_mutex_lock(&device->lock);
    const int err = device->holder->state == STATE_CLOSED ? open_proven(device) : 0;
    const enum device_verdict verdict = device_verdict(device->choice, err, false);

    if (err < 0 && verdict != DEVICE_REFUSED) {
        device->has_warning = verdict == DEVICE_REPLACED;
        device->state = STATE_FAILED;
    }
    pthread_mutex_unlock(&device->lock);
    return NULL;
}

bool matrix_device_require(struct matrix_device *device, struct nn_error *error)
{
    if (!matrix_device_is_named(device) || matrix_device_is_open(device))
        return true;
    open_once(device);
    device = device->holder;
    pthread_mutex_lock(&device->lock);
    const bool is_replaced = device->state == STATE_FAILED && !device->has_been_open;
    const bool may_go_on = device->state == STATE_OPEN || is_replaced;

    *error = device->failure;
    pthread_mutex_unlock(&device->lock);
    device_refusal(error);
    return may_go_on;
}

/* The lock is held. */
static void warn(struct matrix_device *device, const char *extent, const char *why)
{
    text_format(device->failure.text, sizeof device->failure.text, "%s%s: %s", device->chosen.name,
                extent, why);
    device->has_warning = true;
}

/* Work that the device has not proved gives one warning, when it first comes. */
static bool does(struct matrix_device *device, enum work work)
{
    if (!matrix_device_is_open(device))
        return false;
    device = device->holder;
    struct proof *proof = &device->proofs[work];

    if (proof->status < 0 && !atomic_exchange(&proof->has_warned, true)) {
        pthread_mutex_lock(&device->lock);
        if (device->state == STATE_OPEN)
            warn(device, work == WORK_PRODUCTS ? " for products" : " for searches",
                 proof->error.text);
        pthread_mutex_unlock(&device->lock);
    }
    return proof->status == 0;
}

bool matrix_device_takes(struct matrix_device *device, const struct block *whole)
{
    if (!device || !block_has_factors(whole))
        return false;
    if (device->choice.kind == DEVICE_AUTO) {
        if (!matrix_device_repays_start(whole))
            return false;
        open_once(device);
    }
    return does(device, shape_op_of(whole)->is_screened ? WORK_SEARCHES : WORK_PRODUCTS);
}

bool matrix_device_repays_start(const struct block *whole)
{
    return block_cost(whole) >= (double)long_job_cost;
}

void matrix_device_start(struct matrix_device *device)
{
    if (device && device->choice.kind == DEVICE_AUTO)
        open_once(device);
}

bool matrix_device_would_take(const struct matrix_device *device, const struct block *whole)
{
    return matrix_device_has_been_open(device) &&
           (device->choice.kind != DEVICE_AUTO || matrix_device_repays_start(whole));
}

/* A node has only a share of the job. */
void matrix_device_note_tile(struct matrix_device *device, const struct block *tile)
{
    if (!device || device->holder->state != STATE_CLOSED || !block_has_factors(tile))
        return;
    const uint64_t cost = (uint64_t)block_cost(tile), wanted = long_job_cost / 8;
    const uint64_t before = atomic_fetch_add(&device->noted_cost, cost);

    if (before < wanted && before + cost >= wanted)
        device->has_opener = background_start(&device->opener, 0, open_once, device) == 0;
}

bool matrix_device_is_named(const struct matrix_device *device)
{
    return device && device_choice_is_named(device->choice);
}

bool matrix_device_is_open(const struct matrix_device *device)
{
    return device && device->holder->state == STATE_OPEN;
}

bool matrix_device_searches(struct matrix_device *device)
{
    return does(device, WORK_SEARCHES);
}

bool matrix_device_has_been_open(const struct matrix_device *device)
{
    return device && device->holder->has_been_open;
}

const char *matrix_device_name(const struct matrix_device *device)
{
    return matrix_device_has_been_open(device) ? device->holder->chosen.name : "cpu";
}

uint64_t matrix_device_budget(const struct matrix_device *device)
{
    return matrix_device_has_been_open(device) ? device->holder->spared_len : 0;
}

/* ---------- lanes; the lock is held for a failure ---------- */

/* A device that is full, or too small for a kernel, stays open, since other tiles may fit. */
static void on_failure(struct matrix_device *device, int status, const char *why)
{
    const bool is_final = status != NN_ENOMEM && status != NN_EINVAL;

    if (device->state != STATE_OPEN || (!is_final && device->has_left_tiles))
        return;
    warn(device, is_final ? "" : " for some tiles", why);
    if (is_final)
        device->state = STATE_FAILED;
    else
        device->has_left_tiles = true;
}

static struct nn_lane *take_lane(struct matrix_device *device)
{
    struct nn_lane *lane = NULL;
    struct nn_error error;

    pthread_mutex_lock(&device->lock);
    if (device->idle_count > 0) {
        lane = device->idle_lanes[--device->idle_count];
    } else {
        const struct nn_lane_config config = {.spared_len = device->spared_len};
        const int err = nn_lane_open(&lane, device->chosen.device, config, &error);

        if (err < 0)
            on_failure(device, err, error.text);
    }
    pthread_mutex_unlock(&device->lock);
    return lane;
}

struct nn_lane *matrix_device_take_lane(struct matrix_device *device)
{
    return does(device, WORK_PRODUCTS) ? take_lane(device->holder) : NULL;
}

struct nn_lane *matrix_device_take_search_lane(struct matrix_device *device)
{
    return does(device, WORK_SEARCHES) ? take_lane(device->holder) : NULL;
}

void matrix_device_return_lane(struct matrix_device *device, struct nn_lane *lane, int status)
{
    device = device->holder;
    pthread_mutex_lock(&device->lock);
    if (status < 0)
        on_failure(device, status, nn_lane_error(lane)->text);
    const bool is_kept = device->state == STATE_OPEN && device->idle_count < IDLE_LANES_MAX;

    if (is_kept)
        device->idle_lanes[device->idle_count++] = lane;
    pthread_mutex_unlock(&device->lock);
    if (!is_kept)
        nn_lane_free(lane);
}

void matrix_device_fail(struct matrix_device *device, int status, const char *why)
{
    device = device->holder;
    pthread_mutex_lock(&device->lock);
    on_failure(device, status, why);
    pthread_mutex_unlock(&device->lock);
}

struct device_panels *matrix_device_panels(const struct matrix_device *device)
{
    return matrix_device_has_been_open(device) ? device->holder->panels : NULL;
}

bool matrix_device_take_warning(struct matrix_device *device, char out[MATRIX_DEVICE_TEXT_MAX])
{
    if (!device || !atomic_exchange(&device->holder->has_warning, false))
        return false;
    device = device->holder;
    pthread_mutex_lock(&device->lock);
    device_warning(out, "computing", NULL, device->failure.text);
    pthread_mutex_unlock(&device->lock);
    return true;
}
