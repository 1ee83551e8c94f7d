/* SPDX-License-Identifier: MIT */
/* One text as a list of the coordinator's addresses, and as Open MPI's list of its own. */
#define _GNU_SOURCE /* clearenv, strndup */

#include "fuzz.h"

#include <cluster/member/config.h>
#include <coordinator/launch/launcher.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static struct worker_config config;
    struct launcher launcher;
    char why[LAUNCHER_WHY_MAX], list[LOOKUP_TEXT_MAX];
    char *text = strndup(len > 0 ? (const char *)bytes : "", len);

    assert(text);
    if (worker_config_set_coordinator(&config, text, why, sizeof why))
        assert(strlen(config.coordinator) == strlen(text));

    clearenv();
    setenv("OMPI_COMM_WORLD_RANK", "1", 1);
    setenv("OMPI_COMM_WORLD_SIZE", "2", 1);
    setenv("OMPI_MCA_orte_hnp_uri", text, 1);
    if (launcher_read(&launcher, why) == 0) {
        launcher_format_addresses(&launcher, list);
        const bool suits_node = worker_config_set_coordinator(&config, list, why, sizeof why);

        assert(suits_node);
    }
    free(text);
    return 0;
}
