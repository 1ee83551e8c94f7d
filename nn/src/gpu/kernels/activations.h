/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_ACTIVATIONS_H
#define NN_SRC_GPU_ACTIVATIONS_H

/* The activation at the end of a forward kernel, and its slope at the end of a backward kernel. */
#include "common.h"

#include "../../formulas/activations.h"

INLINE float activate(struct activation activation, float x)
{
    const float value = activation.value;

    if (activation.kind == ACTIVATION_RELU)
        relu(&x, value);
    else if (activation.kind == ACTIVATION_LEAKY_RELU)
        leaky_relu(&x, value);
    else if (activation.kind == ACTIVATION_SIGMOID && activation.is_fast)
        fast_sigmoid(&x, value);
    else if (activation.kind == ACTIVATION_SIGMOID)
        sigmoid(&x, value);
    else if (activation.kind == ACTIVATION_TANH && activation.is_fast)
        fast_tanh(&x, value);
    else if (activation.kind == ACTIVATION_TANH)
        scaled_tanh(&x, value);
    return x;
}

/* Takes dy back through the activation whose output was y. */
INLINE float slope(struct activation activation, float dy, float y)
{
    if (activation.kind == ACTIVATION_RELU)
        relu_slope(&dy, &y, activation.value);
    else if (activation.kind == ACTIVATION_LEAKY_RELU)
        leaky_relu_slope(&dy, &y, activation.value);
    else if (activation.kind == ACTIVATION_SIGMOID)
        sigmoid_slope(&dy, &y, activation.value);
    else if (activation.kind == ACTIVATION_TANH)
        scaled_tanh_slope(&dy, &y, activation.value);
    return dy;
}

/* The same for four values.  The usual kinds branch only once. */
INLINE void activate4(struct activation activation, float x[4])
{
    if (activation.kind == ACTIVATION_RELU) {
        EACH_INDEX (i, 4)
            relu(&x[i], activation.value);
    } else if (activation.kind != ACTIVATION_NONE) {
        EACH_INDEX (i, 4)
            x[i] = activate(activation, x[i]);
    }
}

INLINE void slope4(struct activation activation, float dy[4], const float y[4])
{
    if (activation.kind == ACTIVATION_RELU) {
        EACH_INDEX (i, 4)
            relu_slope(&dy[i], &y[i], activation.value);
    } else if (activation.kind != ACTIVATION_NONE) {
        EACH_INDEX (i, 4)
            dy[i] = slope(activation, dy[i], y[i]);
    }
}

/* Adds a value to the earlier gradient if there is one, takes the sum back through the gate, and
 * stores it at that offset of the target. */
INLINE void store_gradient(GLOBAL float *memory, struct gradient_target target, uint32_t offset,
                           float value)
{
    if (target.adds)
        value = memory[target.at + offset] + value;
    if (target.gate.kind != ACTIVATION_NONE)
        value = slope(target.gate, value, memory[target.gate_outputs + offset]);
    memory[target.at + offset] = value;
}

/* The same for four values, at an aligned offset. */
INLINE void store_gradient4(GLOBAL float *memory, struct gradient_target target, uint32_t offset,
                            const float values[4])
{
    float sums[4], earlier[4] = {0}, outputs[4] = {0};

    if (target.adds)
        load4(earlier, memory + (target.at + offset));
    if (target.gate.kind != ACTIVATION_NONE)
        load4(outputs, memory + (target.gate_outputs + offset));
    EACH_INDEX (i, 4)
        sums[i] = target.adds ? earlier[i] + values[i] : values[i];
    slope4(target.gate, sums, outputs);
    store4(memory + (target.at + offset), sums);
}

#endif
