/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/work_choice.h>

#include <cluster/util/text.h>

#include <errno.h>
#include <string.h>

static bool set_aside(struct earlier_work *work, struct product_dir *dir, uint32_t *number)
{
    char text[2 * MATMUL_WHY_MAX];

    if (!product_dir_set_aside(dir, number)) {
        return failure_set(
            work->failure, EXIT_NOT_STARTED,
            "%.200s: cannot be resumed, because %s, nor moved to %.200s: %s; move or delete it",
            dir->path, work->obstacle, dir->earlier, strerror(errno));
    }
    const char *advice = work->has_former_order
                             ? "releases up to 0.9.0 put 0a before 01, so its row numbers are "
                               "wrong and you can delete it"
                             : "its own command will resume it, or you can delete it";

    text_format(text, sizeof text, "moving the unfinished work to %.400s/%u, because %s; %s",
                dir->earlier, *number, work->obstacle, advice);
    progress_say(work->progress, text);
    return true;
}

/* It may also set the failure. */
static bool can_resume(struct earlier_work *work, const struct product_dir *dir, uint32_t number)
{
    struct product_dir earlier = product_dir_earlier(dir, number);
    const bool has_tiles =
        product_dir_open(&earlier) && earlier_work_find(work, &earlier) && work->recorded > 0;

    product_dir_close(&earlier);
    return has_tiles;
}

bool work_choice_make(struct earlier_work *work, struct product_dir *dir)
{
    uint32_t number = UINT32_MAX;
    char text[MATMUL_WHY_MAX];

    if (!earlier_work_find(work, dir) || (work->obstacle && !set_aside(work, dir, &number)))
        return false;
    if (work->recorded > 0)
        return true;
    number = product_dir_find_earlier(dir, number);
    if (number == 0)
        return true;
    while (number > 0 && !can_resume(work, dir, number)) {
        if (failure_text(work->failure))
            return false;
        number = product_dir_find_earlier(dir, number);
    }
    if (number == 0) {
        text_format(text, sizeof text,
                    "%.400s has the unfinished work of other commands; delete it to free its space",
                    dir->earlier);
        progress_say(work->progress, text);
    } else if (!product_dir_take_back(dir, number)) {
        return failure_set(work->failure, EXIT_NOT_STARTED,
                           "%.250s/%u: cannot be moved back to %.250s: %s", dir->earlier, number,
                           dir->path, strerror(errno));
    }
    /* A directory is not locked while it moves, so it is read again. */
    return earlier_work_find(work, dir) && (!work->obstacle || set_aside(work, dir, &number));
}
