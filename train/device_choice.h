/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_DEVICE_CHOICE_H
#define TRAIN_DEVICE_CHOICE_H

/*
 * The value of --device, and the device that it selects on this machine.  Training, predictions and
 * matrices all open, prove and give up their device here.  Each decides only when to open it, what
 * its proof is, and which work it gets.
 */

#include <nn/nn.h>
#include <train/device_report.h>

#include <stdatomic.h>

enum device_kind { DEVICE_CPU, DEVICE_AUTO, DEVICE_GPU, DEVICE_OPENCL };

/* A zeroed one is the CPU. */
struct device_choice {
    enum device_kind kind;
    bool has_idx; /* it is gpu:N */
    uint32_t idx;
};

/* What a user gets who chooses nothing, as text for the help. */
#define DEVICE_DEFAULT "cpu"

/* Ends the refusal of a named device, on the command line and in Python. */
#define DEVICE_REMEDY "; to go on without it, choose the device \"cpu\" or \"auto\""

enum { DEVICE_CHOICE_TEXT_MAX = 16, DEVICE_OPENING_TEXT_MAX = 128, DEVICE_CARDS_MAX = 256 };

/* NULL gives DEVICE_DEFAULT.  NN_EINVAL, with a message that does not name the option. */
int device_choice_parse(struct device_choice *out, const char *text, struct nn_error *error);

/* The text that parses to `choice`.  Returns `out`. */
const char *device_choice_text(struct device_choice choice, char out[DEVICE_CHOICE_TEXT_MAX]);

/* The line that says what a user waits for while a named device opens.  Returns `out`. */
const char *device_choice_opening_text(struct device_choice choice,
                                       char out[DEVICE_OPENING_TEXT_MAX]);

/* Whether it is gpu, gpu:N or opencl.  Such a device is used even where it is slower, and the work
 * is refused without it. */
bool device_choice_is_named(struct device_choice choice);

/* Whether the machine has the device, without opening it.  It starts the driver, which can take a
 * second.  The CPU is always there.  It fails as nn_device_count does. */
int device_choice_check(struct device_choice choice, struct nn_error *error);

/* An open device.  A zeroed one is closed. */
struct chosen_device {
    struct nn_device *device;           /* of nn/internal/device.h */
    char label[DEVICE_CHOICE_TEXT_MAX]; /* gpu:N or opencl */
    char name[DEVICE_NAME_MAX];         /* the label and the card's own name; it outlasts closing */
    int claim_fd; /* shows other processes that the card is in use; -1: none */
    struct device_choice choice;
    uint32_t card;
    bool has_failed[DEVICE_CARDS_MAX];
};

/* For any choice but the CPU.  `auto` and `gpu` take the card that the fewest Gradwire processes of
 * this machine use, among those that open.  It fails as nn_device_acquire does; under `auto`,
 * NN_EMISSING is not worth a message.  NN_EINVAL: this node is to use the CPU, because there is one
 * for each card, and the others have all cards that work. */
int chosen_device_open(struct chosen_device *out, struct device_choice choice,
                       struct nn_error *error);

/* Prepares a user's work on the device, and compares it with the CPU.  If it fails, it leaves
 * nothing there, and its message is meant to follow the device's name. */
typedef int device_proof(void *user, const struct chosen_device *chosen, struct nn_error *error);

/* Goes on to the other cards of the choice until one passes, or until `cancelled` is set, which may
 * be NULL.  If none does, `chosen` is closed.  NN_EINVAL: the work or this node needs the CPU. */
int chosen_device_prove(struct chosen_device *chosen, device_proof *prove, void *user,
                        const atomic_bool *cancelled, struct nn_error *error);

/* The process keeps the card's context and kernels for its next user. */
void chosen_device_close(struct chosen_device *chosen);

/* Closes a device that has failed or is too slow, with all idle users of its card. */
void chosen_device_give_up(struct chosen_device *chosen);

/* ---------- when the CPU takes over ---------- */

enum { DEVICE_WARNING_MAX = 512 };

/* `activity` is "computing" or "predicting".  `name` may be NULL if `cause` begins with it. */
void device_warning(char out[DEVICE_WARNING_MAX], const char *activity, const char *name,
                    const char *cause);

enum device_verdict {
    DEVICE_ABSENT,   /* `auto` has found none, and the CPU works without a message */
    DEVICE_REPLACED, /* the CPU works, with a warning */
    DEVICE_REFUSED   /* the work does not start */
};

/* What follows if opening or proving has failed with `err`.  `may_fall_back`: even a named device
 * is not refused, as when the work has already begun. */
enum device_verdict device_verdict(struct device_choice choice, int err, bool may_fall_back);

/* Turns the cause, which begins with the device's name, into the whole refusal. */
void device_refusal(struct nn_error *error);

/* Whether a parent of this process has started the choice's driver, so that it cannot be used. */
bool device_choice_is_forked(struct device_choice choice);

#endif
