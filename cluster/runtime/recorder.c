/* SPDX-License-Identifier: MIT */
/*
 * Files of what goes over the wire; see recorder.h.
 */
#include <cluster/runtime/recorder.h>

#include <cluster/util/text.h>

#include <rdt/trace.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct recorder {
    struct rdt_json *json; /* either may be NULL */
    struct rdt_pcap *pcap;
    const char *trace_path; /* borrowed: words of the command line */
    const char *pcap_path;
    uint64_t wall_offset_ns; /* wall clock minus event loop clock; 0 until the first packet */
};

/* One line on what went wrong with a file. */
static int fail(int err, const char *option, const char *path, char *why, size_t why_cap)
{
    text_format(why, why_cap, "%s %s: %s", option, path,
                err == RDT_ESYS ? strerror(errno) : rdt_strerror(err));
    return err;
}

int recorder_open(struct recorder **out, const char *trace_path, const char *pcap_path, char *why,
                  size_t why_cap)
{
    struct recorder *r;
    char ignored[8];
    int err = 0;

    *out = NULL;
    if (!trace_path && !pcap_path)
        return 0;
    r = calloc(1, sizeof *r);
    if (!r)
        return fail(RDT_ENOMEM, "--trace", "", why, why_cap);
    r->trace_path = trace_path;
    r->pcap_path = pcap_path;
    if (trace_path && (err = rdt_json_open(&r->json, trace_path)) < 0)
        fail(err, "--trace", trace_path, why, why_cap);
    else if (pcap_path && (err = rdt_pcap_open(&r->pcap, pcap_path)) < 0)
        fail(err, "--pcap", pcap_path, why, why_cap);
    if (err < 0) {
        recorder_close(r, ignored, sizeof ignored);
        return err;
    }
    *out = r;
    return 0;
}

void recorder_attach(struct recorder *r, struct rdt_config *config)
{
    if (!r || !r->json)
        return;
    config->trace = rdt_json_trace;
    config->trace_ctx = r->json;
}

/* The offset is fixed once, so that a clock adjustment does not distort packet intervals. */
static uint64_t wall_time_ns(struct recorder *r, uint64_t now_ns)
{
    struct timespec wall;

    if (r->wall_offset_ns == 0 && timespec_get(&wall, TIME_UTC) != 0)
        r->wall_offset_ns = (uint64_t)wall.tv_sec * 1000000000u + (uint64_t)wall.tv_nsec - now_ns;
    return now_ns + r->wall_offset_ns;
}

void recorder_on_arrival(struct recorder *r, const struct rdt_arrival *arrival, uint64_t now_ns)
{
    if (r && r->pcap)
        rdt_pcap_put(r->pcap, arrival, wall_time_ns(r, now_ns));
}

void recorder_on_train(struct recorder *r, const struct rdt_train *train, void *bytes,
                       const struct rdt_addr *local, uint64_t now_ns)
{
    if (r && r->pcap)
        rdt_pcap_put_train(r->pcap, train, bytes, local, wall_time_ns(r, now_ns));
}

int recorder_close(struct recorder *r, char *why, size_t why_cap)
{
    int trace_err;
    int pcap_err;

    if (!r)
        return 0;
    trace_err = rdt_json_close(r->json);
    if (trace_err < 0)
        fail(trace_err, "--trace", r->trace_path, why, why_cap);
    pcap_err = rdt_pcap_close(r->pcap);
    if (pcap_err < 0)
        fail(pcap_err, "--pcap", r->pcap_path, why, why_cap);
    free(r);
    return trace_err < 0 ? trace_err : pcap_err;
}
