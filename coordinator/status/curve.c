/* SPDX-License-Identifier: MIT */
#include <coordinator/status/curve.h>

#include <math.h>
#include <stddef.h>

static struct curve_point merge(struct curve_point a, struct curve_point b)
{
    return (struct curve_point){.x = b.x,
                                .values = a.values + b.values,
                                .sum = a.sum + b.sum,
                                .weight = a.weight + b.weight,
                                .min = fmin(a.min, b.min),
                                .max = fmax(a.max, b.max)};
}

void curve_add(struct curve *curve, uint64_t x, double value, double weight)
{
    const struct curve_point point = {x, 1, value * weight, weight, value, value};
    struct curve_point *points = curve->points;

    if (!isfinite(point.sum) || weight <= 0 || x == 0)
        return;
    curve_cut(curve, x - 1);
    if (curve->count > 0 && points[curve->count - 1].values < UINT64_C(1) << curve->merges) {
        points[curve->count - 1] = merge(points[curve->count - 1], point);
        return;
    }
    if (curve->count == CURVE_POINTS) {
        curve->count /= 2;
        curve->merges++;
        for (size_t i = 0; i < curve->count; i++)
            points[i] = merge(points[2 * i], points[2 * i + 1]);
    }
    points[curve->count++] = point;
}

void curve_cut(struct curve *curve, uint64_t x)
{
    while (curve->count > 0 && curve->points[curve->count - 1].x > x)
        curve->count--;
    if (curve->count == 0)
        curve->merges = 0;
}
