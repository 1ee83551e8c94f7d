/* SPDX-License-Identifier: MIT */
#include <cluster/proto/federated.h>

#include <math.h>

enum {
    LOSS_DIGITS = SECAGG_COUNTERS - COUNTER_LOSS,
    LOSS_DIGIT_BITS = 48,
    LOSS_EXPONENT = -64,   /* of the lowest digit */
    DIGITS_EXPONENT = -120 /* likewise; the highest holds a sum of 2^56 squared floats */
};

static void wire_settings(struct wire_cursor *c, struct federated_settings *settings)
{
    wire_u32(c, &settings->local_epochs);
    wire_u32(c, &settings->threshold);
    wire_f64(c, &settings->proximal);
    wire_f64(c, &settings->validation);
    wire_bool(c, &settings->has_targets);
    wire_bool(c, &settings->impute);
    wire_bytes(c, settings->dataset, sizeof settings->dataset);
}

void federated_settings_encode(const struct federated_settings *settings,
                               uint8_t out[FEDERATED_SETTINGS_LEN])
{
    struct wire_cursor w = wire_writer(out, FEDERATED_SETTINGS_LEN);
    struct federated_settings copy = *settings;

    assert(body_name_ok(settings->dataset));
    strncpy(copy.dataset, settings->dataset, sizeof copy.dataset); /* pads with zeros */
    wire_settings(&w, &copy);
}

bool federated_settings_decode(struct federated_settings *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);

    wire_settings(&r, out);
    return !r.failed && out->dataset[BODY_NAME_MAX - 1] == '\0' && body_name_ok(out->dataset) &&
           out->local_epochs >= 1 && out->local_epochs <= FEDERATED_EPOCHS_MAX &&
           out->proximal >= 0 && out->proximal <= 1000 && out->validation >= 0 &&
           out->validation <= 0.5;
}

size_t federated_result_len(size_t value_count)
{
    return sizeof(struct federated_result) + value_count * sizeof(float);
}

/* It has the sign of the value. */
static double digit_of(double value, int exponent, int bits)
{
    return fmod(trunc(ldexp(value, -exponent)), ldexp(1, bits));
}

void federated_put_loss(struct federated_result *result, double loss)
{
    const bool fits = loss < ldexp(1, LOSS_EXPONENT + LOSS_DIGITS * LOSS_DIGIT_BITS);

    result->counters[COUNTER_DIVERGED] = !fits;
    for (int i = 0; i < LOSS_DIGITS; i++)
        result->counters[COUNTER_LOSS + i] = (uint64_t)digit_of(
            fits ? fmax(loss, 0) : 0, LOSS_EXPONENT + i * LOSS_DIGIT_BITS, LOSS_DIGIT_BITS);
}

double federated_loss(const struct federated_result *result)
{
    double loss = 0;

    for (int i = 0; i < LOSS_DIGITS; i++)
        loss +=
            ldexp((double)result->counters[COUNTER_LOSS + i], LOSS_EXPONENT + i * LOSS_DIGIT_BITS);
    return result->counters[COUNTER_DIVERGED] > 0 ? (double)NAN : loss;
}

void federated_to_digits(double value, float digits[FEDERATED_DIGITS])
{
    for (int i = 0; i < FEDERATED_DIGITS; i++)
        digits[i] = (float)digit_of(value, DIGITS_EXPONENT + i * FEDERATED_DIGIT_BITS,
                                    FEDERATED_DIGIT_BITS);
}

double federated_from_digits(const float digits[FEDERATED_DIGITS])
{
    double value = 0;

    for (int i = 0; i < FEDERATED_DIGITS; i++)
        value += ldexp(round((double)digits[i]), DIGITS_EXPONENT + i * FEDERATED_DIGIT_BITS);
    return value;
}
