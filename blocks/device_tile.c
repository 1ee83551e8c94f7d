/* SPDX-License-Identifier: MIT */
#include <blocks/device_tile.h>

#include <blocks/elements.h>
#include <cluster/util/numbers.h>

enum { NOT_LOADED = 1 }; /* beside the negative statuses of a lane */

/* One slice's use of the device. */
struct visit {
    struct matrix_device *device;
    struct device_panels *panels;
    struct nn_lane *lane;
    const struct tile *slice;
    const struct device_operands *operands;
    struct device_panel *factors[2];
};

static size_t wide_len(const struct block *block, enum block_side side)
{
    return block_len(block, side) / block_stored_item(block, side) * block_item(block);
}

static size_t sum_len(const struct visit *visit)
{
    const struct block *block = &visit->slice->block;
    const uint64_t terms = visit->operands->range_terms;

    return (terms > 0 ? ceil_div(block->k, terms) : 1) * block_len(block, BLOCK_C);
}

static int queue_upload(const struct visit *visit, enum block_side side, void *staged)
{
    const struct device_operands *operands = visit->operands;
    const size_t len = wide_len(&visit->slice->block, side);
    struct tile slice = *visit->slice;
    struct block_data data = operands->data;

    if (operands->load && !operands->load(operands->context, side, &slice, &data))
        return NOT_LOADED;
    if (slice.block.stored[side] == BLOCK_WIDE)
        tile_read(&slice, &data, side, 0, staged, len);
    else
        elements_widen(&slice.block, side, &slice.panels[side], data.operands[side], staged);
    return nn_lane_upload(visit->lane, device_panel_memory(visit->factors[side]), staged, len);
}

/* The lane's own error would not explain a failure to allocate. */
static int take(const struct visit *visit, const struct device_panel_name *name, size_t len,
                struct device_panel **out, bool *is_new)
{
    struct nn_error error;
    const int err = device_panels_take(visit->panels, name, len, out, is_new, &error);

    if (err == 0)
        return 0;
    matrix_device_fail(visit->device, err,
                       err == NN_ENOMEM ? "too little of its memory is free" : error.text);
    return NOT_LOADED;
}

/* Other lanes may use the panel as soon as it is filled, so this waits for its copy. */
static int provide_named_factor(struct visit *visit, enum block_side side)
{
    const struct block *block = &visit->slice->block;
    const struct device_panel_name name = {.owner = visit->operands->owners[side],
                                           .stored = block->stored[side],
                                           .f64 = block->f64,
                                           .panel = visit->slice->panels[side]};
    bool is_new = false;
    void *staged = NULL;
    int err = take(visit, &name, wide_len(block, side), &visit->factors[side], &is_new);

    if (err != 0 || !is_new)
        return err;
    err = nn_lane_stage(visit->lane, wide_len(block, side), &staged);
    if (err == 0)
        err = queue_upload(visit, side, staged);
    if (err == 0)
        err = nn_lane_finish(visit->lane);
    device_panels_end_filling(visit->panels, visit->factors[side], err == 0);
    return err;
}

static int take_unnamed(const struct visit *visit, size_t len, struct device_panel **out)
{
    bool is_new = false;

    return take(visit, &(struct device_panel_name){.owner = 0}, len, out, &is_new);
}

/* On the device, a panel has no gaps. */
static struct nn_factor_strides strides_of(const struct block *block, enum block_side side)
{
    const bool has_inner_rows = block->transposed[side] == (side == BLOCK_B);
    const uint64_t outer = side == BLOCK_A ? block->m : block->n;

    return (struct nn_factor_strides){.matrix = block->broadcast[side] ? 0 : outer * block->k,
                                      .outer = has_inner_rows ? block->k : 1,
                                      .term = has_inner_rows ? 1 : outer};
}

static int queue_product(const struct visit *visit, const struct device_tile *tile)
{
    const struct block *block = &visit->slice->block;
    const struct nn_device_product product = {
        .count = block->batch,
        .m = block->m,
        .n = block->n,
        .k = block->k,
        .strides = {strides_of(block, BLOCK_A), strides_of(block, BLOCK_B)},
        .f64 = block->f64,
        .adds = visit->slice->adds,
        .range_terms = visit->operands->range_terms};
    struct device_memory *const memories[] = {
        device_panel_memory(visit->factors[BLOCK_A]),
        device_panel_memory(visit->factors[block->symmetric ? BLOCK_A : BLOCK_B]),
        device_panel_memory(tile->sum)};

    return nn_lane_multiply(visit->lane, &product, memories);
}

/* Operands that are used once lie side by side in the pinned buffer, with these lengths.  The sum
 * may overwrite them, since the queue keeps its order. */
static int run(const struct visit *visit, const struct device_tile *tile, const size_t lens[2])
{
    const size_t fetched_len = visit->slice->continues ? 0 : sum_len(visit);
    void *staged = NULL;
    int err = nn_lane_stage(visit->lane, max(lens[BLOCK_A] + lens[BLOCK_B], fetched_len), &staged);

    if (err < 0)
        return err;
    if (lens[BLOCK_A] > 0)
        err = queue_upload(visit, BLOCK_A, staged);
    if (lens[BLOCK_B] > 0 && err == 0)
        err = queue_upload(visit, BLOCK_B, (uint8_t *)staged + lens[BLOCK_A]);
    if (err == 0)
        err = queue_product(visit, tile);
    /* The sum may have changed, so any failure from here on is final. */
    if (err == 0 && fetched_len > 0 &&
        nn_lane_download(visit->lane, device_panel_memory(tile->sum), staged, fetched_len) < 0)
        err = NN_EDEVICE;
    if (nn_lane_finish(visit->lane) < 0)
        return NN_EDEVICE;
    if (err == 0)
        tile_write(visit->slice, &visit->operands->data, 0, staged, fetched_len);
    return err;
}

static int multiply(struct visit *visit, struct device_tile *tile)
{
    const struct block *block = &visit->slice->block;
    const enum block_side last = block->symmetric ? BLOCK_A : BLOCK_B;
    size_t unnamed_lens[2] = {0, 0};
    int err = tile->sum ? 0 : take_unnamed(visit, sum_len(visit), &tile->sum);

    for (enum block_side side = BLOCK_A; side <= last && err == 0; side++) {
        if (visit->operands->owners[side] != 0) {
            err = provide_named_factor(visit, side);
        } else {
            unnamed_lens[side] = wide_len(block, side);
            err = take_unnamed(visit, unnamed_lens[side], &visit->factors[side]);
        }
    }
    return err != 0 ? err : run(visit, tile, unnamed_lens);
}

bool device_tile_add(struct device_tile *tile, struct matrix_device *device,
                     const struct tile *slice, const struct device_operands *operands)
{
    if (!slice->block.is_ordered || (slice->adds && !tile->sum))
        return false;
    struct visit visit = {.device = device,
                          .lane = matrix_device_take_lane(device),
                          .slice = slice,
                          .operands = operands};
    if (!visit.lane)
        return false;
    visit.panels = matrix_device_panels(device);
    tile->device = device;
    const int err = multiply(&visit, tile);

    matrix_device_return_lane(device, visit.lane, err < 0 ? err : 0);
    device_panels_return(visit.panels, visit.factors[BLOCK_A]);
    device_panels_return(visit.panels, visit.factors[BLOCK_B]);
    if (err == 0 ? !slice->continues : !slice->adds)
        device_tile_close(tile);
    return err == 0;
}

bool device_tile_fetch(struct device_tile *tile, const struct tile *slice, void *c)
{
    const size_t len = block_len(&slice->block, BLOCK_C);
    struct nn_lane *lane = matrix_device_take_lane(tile->device);
    void *staged = NULL;
    int err = lane ? nn_lane_stage(lane, len, &staged) : NN_EDEVICE;

    if (err == 0)
        err = nn_lane_download(lane, device_panel_memory(tile->sum), staged, len);
    if (err == 0)
        err = nn_lane_finish(lane);
    if (err == 0)
        tile_write(slice, &(struct block_data){.c = c}, 0, staged, len);
    if (lane)
        matrix_device_return_lane(tile->device, lane, err);
    device_tile_close(tile);
    return err == 0;
}

void device_tile_close(struct device_tile *tile)
{
    device_panels_return(matrix_device_panels(tile->device), tile->sum);
    tile->sum = NULL;
}
