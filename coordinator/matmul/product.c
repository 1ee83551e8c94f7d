/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/product.h>

#include <cluster/util/text.h>
#include <coordinator/matmul/product_state.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* How long the nodes get to hear that the product is there. */
static const uint64_t goodbye_ns = 1000000000;
static const uint64_t second_ns = 1000000000;

static int open_checker(struct product *product)
{
    const struct checker_config config = {
        .shape = &product->config.shape,
        .a = product->config.a,
        .b = product->config.b,
        .seed = product->config.run_id,
    };

    return product->config.check ? checker_open(&product->checker, &config) : 0;
}

int product_open(struct product **out, const struct product_config *config)
{
    struct product *product = calloc(1, sizeof *product);

    assert(config->nodes >= 1);
    assert(config->nodes <= COORD_NODES_MAX);
    if (!product)
        return NN_ENOMEM;
    product->config = *config;
    product->config.shape.depth = 1;
    assert(body_product_ok(&product->config.shape));
    for (size_t i = 0; i < GUESTS_MAX; i++)
        product->guests.all[i] = &product->mills[i].guest;
    guests_init(&product->guests, &(struct guests_config){.run_id = config->run_id,
                                                          .any_fingerprint = true,
                                                          .token = config->token,
                                                          .stuck_ns = config->stuck_ns});
    product->blocks = blocks_count(&product->config.shape);
    product->status.blocks = product->blocks;
    product->lost = calloc((size_t)GUESTS_MAX * BODY_DEPTH_MAX, sizeof *product->lost);
    product->copies = calloc(product->blocks, sizeof *product->copies);
    product->come = calloc(product->blocks, sizeof *product->come);
    if (!product->lost || !product->copies || !product->come || open_checker(product) < 0) {
        product_free(product);
        return NN_ENOMEM;
    }
    *out = product;
    return 0;
}

void product_free(struct product *product)
{
    if (!product)
        return;
    deal_free(product);
    checker_free(product->checker);
    free(product->lost);
    free(product->copies);
    free(product->come);
    free(product);
}

struct action *product_event(struct product *product)
{
    return actions_add(product->actions, ACT_EVENT);
}

void product_begin(struct product *product)
{
    product->phase = PRODUCT_RUN;
    product->status.begun_ns = product->now;
    text_format(product_event(product)->text, ACTION_TEXT_MAX,
                "begin nodes=%" PRIu32 " blocks=%" PRIu64 " rows=%" PRIu64,
                guests_in(&product->guests, GUEST_READY), product->blocks,
                product->config.shape.block_rows);
}

void product_finish(struct product *product, enum exit_code code, const char *text)
{
    if (product->phase == PRODUCT_END)
        return;
    product->phase = PRODUCT_END;
    product->code = (int)code;
    product->end_at = product->now + 2 * goodbye_ns;
    product->status.end_ns = product->now;
    text_format(product->text, sizeof product->text, "%s", text);
    guests_goodbye(&product->guests, (int)code, goodbye_ns);
}

/* ---------- inputs ---------- */

static void gathered_too_few(struct product *product)
{
    char text[ACTION_TEXT_MAX];
    uint32_t ready = guests_in(&product->guests, GUEST_READY);

    text_format(text, sizeof text,
                "%" PRIu32 " of %" PRIu32 " nodes joined within %" PRIu64 " s; missing %" PRIu32
                " (joined:%s",
                ready, product->config.nodes, product->config.wait_ns / second_ns,
                product->config.nodes - ready, ready == 0 ? " none" : "");
    for (size_t i = 0; i < GUESTS_MAX; i++)
        if (product->mills[i].guest.state == GUEST_READY)
            text_append(text, sizeof text, " %s", product->mills[i].guest.name);
    text_append(text, sizeof text, ")");
    product_finish(product, EXIT_NOT_STARTED, text);
}

static void on_time(struct product *product)
{
    char text[ACTION_TEXT_MAX];

    if (!product->begun) {
        product->begun = true;
        product->wait_until = product->now + product->config.wait_ns;
        return;
    }
    if (product->now < product->wait_until)
        return;
    if (product->phase == PRODUCT_GATHER) {
        gathered_too_few(product);
    } else if (product->phase == PRODUCT_RUN && guests_in(&product->guests, GUEST_READY) == 0) {
        text_format(text, sizeof text,
                    "no node is left, and none came within %" PRIu64 " s: %" PRIu64 " of %" PRIu64
                    " blocks done",
                    product->config.wait_ns / second_ns, product->status.done, product->blocks);
        product_finish(product, EXIT_NODES, text);
    }
}

static void on_message(struct product *product, const struct input *input)
{
    struct guest *guest = guests_find(&product->guests, input->conn);
    struct body_ready ready;
    struct mill *mill;

    if (!guest)
        return;
    mill = mill_of(product, guest);
    switch (guest_heard(&product->guests, guest, input, &ready)) {
    case GUEST_NEWS_NONE:
        break;
    case GUEST_NEWS_JOINED:
        mill_welcome(product, mill);
        break;
    case GUEST_NEWS_READY:
        if (ready.fingerprint != product->config.fingerprint &&
            product->config.shape.op == BODY_MULTIPLY)
            text_format(product_event(product)->text, ACTION_TEXT_MAX,
                        "warning node=%s reason=\"its OpenBLAS kernel rounds differently; the "
                        "low-order bits of the result may differ between runs\"",
                        guest->name);
        mill_ready(product, mill);
        break;
    case GUEST_NEWS_MESSAGE:
        if (input->head.kind == MSG_RESULT)
            deal_result(product, mill, input);
        break;
    }
}

static void dispatch(struct product *product, const struct input *input)
{
    const struct guest *guest;
    struct mill *mill;

    switch (input->kind) {
    case IN_TIME:
        on_time(product);
        break;
    case IN_CONNECTED:
        mill_connected(product, input);
        break;
    case IN_CLOSED:
        guest = guests_find(&product->guests, input->conn);
        if (guest)
            mill_closed(product, mill_of(product, guest), input->reason);
        break;
    case IN_MESSAGE:
        on_message(product, input);
        break;
    case IN_RELEASED:
        mill = input->user; /* of a piece of B; all else needs no thanks */
        if (mill) {
            assert(mill->flying > 0);
            mill->flying--;
            guest_moved(&product->guests, &mill->guest);
        }
        break;
    case IN_COMPUTED:
        deal_checked(product);
        break;
    case IN_STOP:
        product_finish(product, EXIT_STOPPED, "stopped by the user; nothing was written");
        break;
    }
}

static void fail_now(struct product *product)
{
    char text[ACTION_TEXT_MAX];

    product->failing = false;
    memcpy(text, product->text, sizeof text);
    product_finish(product, (enum exit_code)product->code, text);
}

void product_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct product *product = state;
    struct action *action;

    product->actions = product->guests.out = out;
    product->now = product->guests.now = now_ns;
    dispatch(product, input);
    if (product->failing)
        fail_now(product);
    guests_time(&product->guests);
    if (product->phase == PRODUCT_RUN && product->status.done == product->blocks)
        product_finish(product, EXIT_DONE, "done");
    if (product->phase == PRODUCT_RUN) {
        deal_overdue(product);
        deal_pump(product);
    }
    if (product->phase != PRODUCT_END || product->checking)
        return;
    if (guests_in(&product->guests, GUEST_FREE) < GUESTS_MAX && now_ns < product->end_at)
        return;
    action = actions_add(out, ACT_EXIT);
    action->code = product->code;
    text_format(action->text, sizeof action->text, "%s", product->text);
}

uint64_t product_deadline(const void *state)
{
    const struct product *product = state;
    uint64_t at = guests_deadline(&product->guests);
    bool waits = product->phase == PRODUCT_GATHER || guests_in(&product->guests, GUEST_READY) == 0;

    if (!product->begun || product->failing || (product->more && product->phase == PRODUCT_RUN))
        return 0;
    if (product->phase == PRODUCT_END)
        return product->checking ? UINT64_MAX : product->end_at;
    if (product->phase == PRODUCT_RUN && product->config.stuck_ns > 0 &&
        product->guests.check_at < at)
        at = product->guests.check_at;
    return waits && product->wait_until < at ? product->wait_until : at;
}

void product_run(void *state, void *job)
{
    const struct product *product = state;

    check_run(product->checker, job);
}

void product_fail(struct product *product, enum exit_code code, const char *text)
{
    if (product->failing || product->phase == PRODUCT_END)
        return;
    product->failing = true;
    product->code = (int)code;
    text_format(product->text, sizeof product->text, "%s", text);
}

void product_watch(struct product *product,
                   uint64_t (*payload)(void *context, struct rdt_conn conn), void *context,
                   uint64_t now_ns)
{
    product->guests.now = now_ns;
    guests_watch(&product->guests, payload, context);
}

void product_drop(struct product *product, const char *name)
{
    guests_ended(&product->guests, name);
}

bool product_is_gathering(const struct product *product)
{
    return product->phase == PRODUCT_GATHER;
}

struct product_status product_status(const struct product *product)
{
    struct product_status status = product->status;

    status.ready = guests_in(&product->guests, GUEST_READY);
    return status;
}
