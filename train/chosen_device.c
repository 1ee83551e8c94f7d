/* SPDX-License-Identifier: MIT */
/*
 * Finds, opens, proves and gives up the device of a choice.
 *
 * DESIGN: each card has places for its users, and a process claims the lowest place that is free on
 * any card.  A claim is a read lock on one byte of the kernel's handle of the IPC namespace, as in
 * cpu_group.c: all users can open that, no process can block another, and a lock ends with its
 * process.  Without locks, every process takes the first card.
 *
 * Nodes that one parent has started, and that are no more than the cards, also claim a byte that
 * stands for the card and that parent.  So they never share a card, where they would wait for each
 * other.
 */
#include <train/device_choice.h>

#include <cluster/util/machine.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <nn/internal/device.h>

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

enum { PLACES_MAX = 64, CLAIM_TRIES_MAX = 8 };

/* The cards first ... end - 1. */
struct cards {
    uint32_t first, end;
};

static enum nn_device_kind kind_of(struct device_choice choice)
{
    return choice.kind == DEVICE_OPENCL ? NN_DEVICE_OPENCL : NN_DEVICE_CUDA;
}

static int name_error(const char *name, int err, struct nn_error *error)
{
    const struct nn_error cause = *error;

    text_format(error->text, sizeof error->text, "%s: %s", name, cause.text);
    return err;
}

static int find_cards(struct cards *out, struct device_choice choice, struct nn_error *error)
{
    uint32_t count = 0;
    const int err = nn_device_count(kind_of(choice), &count, error);

    if (err < 0)
        return err;
    if (choice.idx >= count) {
        *error = (struct nn_error){.key = ""};
        text_format(error->text, sizeof error->text, "this machine has %u %s, numbered from 0",
                    count, count == 1 ? "card" : "cards");
        return NN_EMISSING;
    }
    const bool is_one = choice.has_idx || choice.kind == DEVICE_OPENCL;

    *out = (struct cards){choice.idx, is_one ? choice.idx + 1 : min32(count, DEVICE_CARDS_MAX)};
    return 0;
}

int device_choice_check(struct device_choice choice, struct nn_error *error)
{
    struct cards cards;

    return choice.kind == DEVICE_CPU ? 0 : find_cards(&cards, choice, error);
}

static struct flock place_lock(short type, uint32_t card, uint32_t place)
{
    return (struct flock){.l_type = type,
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)place * DEVICE_CARDS_MAX + card,
                          .l_len = 1};
}

static void set_lock(int fd, short type, uint32_t card, uint32_t place)
{
    struct flock lock = place_lock(type, card, place);

    fcntl(fd, F_OFD_SETLK, &lock);
}

static bool is_claimed_by_others(int fd, uint32_t card, uint32_t place)
{
    struct flock lock = place_lock(F_WRLCK, card, place);

    return fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

/* Read locks do not exclude each other, so two that claim at once both step back and try again. */
static bool claim(int fd, uint32_t card, uint32_t place)
{
    for (int tries = 0; tries < CLAIM_TRIES_MAX && !is_claimed_by_others(fd, card, place);
         tries++) {
        set_lock(fd, F_RDLCK, card, place);
        if (!is_claimed_by_others(fd, card, place))
            return true;
        set_lock(fd, F_UNLCK, card, place);
    }
    return false;
}

static int open_card(struct chosen_device *out, struct device_choice choice, uint32_t card,
                     struct nn_error *error)
{
    const struct device_choice named = {.kind = DEVICE_GPU, .has_idx = true, .idx = card};
    const struct device_choice exact = choice.kind == DEVICE_OPENCL ? choice : named;
    const int err = nn_device_acquire(&out->device, kind_of(choice), card, error);

    device_choice_text(exact, out->label);
    if (err < 0)
        return name_error(out->label, err, error);
    text_format(out->name, sizeof out->name, "%s (%s)", out->label,
                nn_device_report(out->device).name);
    return 0;
}

static bool has_card_for_each_node(struct cards cards)
{
    const char *text = getenv(MACHINE_LOCAL_NODES);
    const unsigned long nodes = text ? strtoul(text, NULL, 10) : 1;

    return nodes > 1 && nodes <= cards.end - cards.first;
}

/* Any number of processes share the last place.  Of several failures it reports one of a card that
 * could have served. */
static int open_least_used(struct chosen_device *out, struct cards cards, struct nn_error *error)
{
    const uint32_t parent_place = PLACES_MAX + (uint32_t)getppid();
    const bool is_exclusive = has_card_for_each_node(cards);
    bool is_surplus = false;
    int err = NN_EMISSING;

    *error = (struct nn_error){.text = "gpu: other nodes have all cards"};
    for (uint32_t place = 0; place < PLACES_MAX; place++) {
        is_surplus = false;
        for (uint32_t card = cards.first; card < cards.end; card++) {
            if (out->has_failed[card] ||
                (!claim(out->claim_fd, card, place) && place + 1 < PLACES_MAX))
                continue;
            if (is_exclusive && !claim(out->claim_fd, card, parent_place)) {
                set_lock(out->claim_fd, F_UNLCK, card, place);
                is_surplus = true;
                continue;
            }
            struct nn_error why;
            const int status = open_card(out, out->choice, card, &why);

            out->card = card;
            if (status == 0)
                return 0;
            set_lock(out->claim_fd, F_UNLCK, card, place);
            set_lock(out->claim_fd, F_UNLCK, card, parent_place);
            out->has_failed[card] = true;
            if (err == NN_EMISSING) {
                err = status;
                *error = why;
            }
        }
    }
    return is_surplus ? NN_EINVAL : err;
}

/* Leaves out the cards that have failed. */
static int open_choice(struct chosen_device *chosen, struct nn_error *error)
{
    struct cards cards;
    char name[DEVICE_CHOICE_TEXT_MAX] = "gpu";
    int err = find_cards(&cards, chosen->choice, error);

    if (chosen->choice.kind != DEVICE_AUTO)
        device_choice_text(chosen->choice, name);
    if (err < 0)
        return name_error(name, err, error);
    chosen->claim_fd =
        chosen->choice.kind == DEVICE_OPENCL ? -1 : open("/proc/self/ns/ipc", O_RDONLY | O_CLOEXEC);
    err = open_least_used(chosen, cards, error);
    if (err < 0 && chosen->claim_fd >= 0)
        close(chosen->claim_fd);
    return err;
}

int chosen_device_open(struct chosen_device *out, struct device_choice choice,
                       struct nn_error *error)
{
    struct chosen_device chosen = {.choice = choice};
    const int err = open_choice(&chosen, error);

    if (err == 0)
        *out = chosen;
    return err;
}

static void release(struct chosen_device *chosen)
{
    if (!chosen->device)
        return;
    nn_device_release(chosen->device);
    if (chosen->claim_fd >= 0)
        close(chosen->claim_fd);
    chosen->device = NULL;
}

int chosen_device_prove(struct chosen_device *chosen, device_proof *prove, void *user,
                        const atomic_bool *cancelled, struct nn_error *error)
{
    for (;;) {
        const int err = prove(user, chosen, error);
        struct nn_error ignored;

        if (err == 0)
            return 0;
        name_error(chosen->name, err, error);
        chosen_device_give_up(chosen);
        if (err == NN_EINVAL || (cancelled && *cancelled))
            return err;
        chosen->has_failed[chosen->card] = true;
        const int status = open_choice(chosen, &ignored);

        if (status < 0)
            return status == NN_EINVAL ? status : err;
    }
}

void chosen_device_close(struct chosen_device *chosen)
{
    if (chosen->device)
        nn_device_keep_context(chosen->device);
    release(chosen);
}

void chosen_device_give_up(struct chosen_device *chosen)
{
    if (chosen->device)
        nn_idle_give_up_all(chosen->device);
    release(chosen);
}

/* ---------- when the CPU takes over ---------- */

void device_warning(char out[DEVICE_WARNING_MAX], const char *activity, const char *name,
                    const char *cause)
{
    text_format(out, DEVICE_WARNING_MAX, "%s on the CPU instead of %s%s%s", activity,
                name ? name : "", name ? ": " : "", cause);
}

enum device_verdict device_verdict(struct device_choice choice, int err, bool may_fall_back)
{
    if (!device_choice_is_named(choice))
        return err == NN_EMISSING ? DEVICE_ABSENT : DEVICE_REPLACED;
    return err == NN_EINVAL || may_fall_back ? DEVICE_REPLACED : DEVICE_REFUSED;
}

void device_refusal(struct nn_error *error)
{
    const struct nn_error cause = *error;

    error->key[0] = '\0';
    text_format(error->text, sizeof error->text, "cannot use %s" DEVICE_REMEDY, cause.text);
}

bool device_choice_is_forked(struct device_choice choice)
{
    return nn_device_is_forked(kind_of(choice));
}
