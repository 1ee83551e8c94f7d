/* SPDX-License-Identifier: MIT */
/* Images a little different in every epoch, by the counter-based generator. */
#include "augment.h"

enum { AUGMENT_DOMAIN = 0x6175 }; /* keeps these counters apart from other uses of the seed */

/* One channel; its neighbours in a row are `step` floats apart. */
struct picture {
    float *at;
    size_t step;
    int64_t height, width;
};

static void mirror(const struct picture *p)
{
    for (int64_t row = 0; row < p->height; row++) {
        float *left = p->at + (size_t)(row * p->width) * p->step;
        float *right = left + (size_t)(p->width - 1) * p->step;

        for (; left < right; left += p->step, right -= p->step) {
            float swap = *left;

            *left = *right;
            *right = swap;
        }
    }
}

/* Moves it down and right, in place: so it begins at the end that nothing is taken from later. */
static void move(const struct picture *p, int64_t down, int64_t right, float blank)
{
    const int64_t way = down * p->width + right;

    for (int64_t i = 0; (down != 0 || right != 0) && i < p->height; i++) {
        int64_t row = way > 0 ? p->height - 1 - i : i;

        for (int64_t j = 0; j < p->width; j++) {
            int64_t col = way > 0 ? p->width - 1 - j : j;
            bool inside = row - down >= 0 && row - down < p->height && col - right >= 0 &&
                          col - right < p->width;
            int64_t to = row * p->width + col;

            p->at[(size_t)to * p->step] = inside ? p->at[(size_t)(to - way) * p->step] : blank;
        }
    }
}

/* From -shift to shift. */
static int64_t throw(uint32_t word, uint32_t shift)
{
    return (int64_t)((2 * (uint64_t)shift + 1) * word >> 32) - shift;
}

struct augmentation augmentation_of(const struct nn_augment *augment, uint32_t epoch, uint64_t id)
{
    uint32_t words[4];

    nn_philox(augment->seed, (uint64_t)AUGMENT_DOMAIN << 48 | epoch, id, words);
    return (struct augmentation){.flips = words[2] < augment->flip * 0x1p32,
                                 .down = throw(words[0], augment->shift),
                                 .right = throw(words[1], augment->shift)};
}

float augmentation_blank(const struct nn_normalize *normalize)
{
    return (float)(-normalize->mean / normalize->deviation);
}

void nn_augment(const struct nn_augment *augment, const struct nn_normalize *normalize,
                uint32_t epoch, const uint64_t *ids, size_t count, float *x)
{
    const float blank = augmentation_blank(normalize);
    const size_t pixels = (size_t)augment->height * augment->width;

    for (size_t i = 0; i < count; i++) {
        const struct augmentation change = augmentation_of(augment, epoch, ids[i]);

        for (uint32_t channel = 0; channel < augment->channels; channel++) {
            float *at = x + channel * pixels * count + i; /* of (channels, pixels, count) */
            const struct picture picture = {
                .at = at, .step = count, .height = augment->height, .width = augment->width};

            if (change.flips)
                mirror(&picture);
            move(&picture, change.down, change.right, blank);
        }
    }
}
