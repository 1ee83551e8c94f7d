/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/dashboard/prometheus.h>

#include <coordinator/status/document.h>

#include <stdbool.h>
#include <string.h>

struct family {
    const char *name; /* a counter ends in _total; NULL ends a table */
    const char *key;  /* of a number, or of an object with a number for each phase */
    double scale;     /* to the base unit */
    const char *help;
};

/* Steps are a gauge, because a run that loses its newest state goes back. */
static const struct family train_metrics[] = {
    {"steps_completed", "step", 1, "Training steps completed."},
    {"steps_planned", "steps", 1, "Training steps in the whole run."},
    {"epoch", "epoch", 1, "The current epoch, counted from 1."},
    {"training_seconds", "seconds", 1, "Training time over all resumes."},
    {"training_loss", "loss", 1, "Recent training loss."},
    {"test_loss", "test_loss", 1, "Loss in the latest evaluation."},
    {"test_accuracy_ratio", "test_accuracy", 1, "Accuracy in the latest evaluation."},
    {"samples_per_second", "throughput", 1, "Recent training throughput."},
    {"step_seconds", "step_s", 1, "Recent mean step time."},
    {"step_time_ratio", "split", 1, "Share of step time by phase, averaged over active nodes."},
    {0}};

static const struct family serve_metrics[] = {
    {"operations_total", "step", 1, "Matrix operations and inference batches finished."},
    {"operations_per_second", "throughput", 1, "Recent rate of operations."},
    {"uptime_seconds", "seconds", 1, "Time since the server started."},
    {0}};

static const struct family matmul_metrics[] = {
    {"blocks_completed", "step", 1, "Tiles of the result that are written."},
    {"blocks_planned", "steps", 1, "Tiles in the whole product."},
    {"progress_ratio", "progress", 1, "Share of the product that is computed."},
    {"remaining_seconds", "eta_s", 1, "Estimated time until the product is complete."},
    {"flops", "throughput", 1e9, "Recent floating-point operations per second."},
    {0}};

static const struct family node_metrics[] = {
    {"node_flops", "gflops", 1e9, "Floating-point operations per second of computing."},
    {"node_step_p50_seconds", "step_p50_s", 1, "Median step time."},
    {"node_step_p99_seconds", "step_p99_s", 1, "99th percentile of step time."},
    {"node_wait_ratio", "wait_share", 1, "Share of time not computing."},
    {"node_step_time_ratio", "split", 1, "Share of step time by phase."},
    {"node_cpu_cores", "cpu_cores", 1, "CPU cores in use."},
    {"node_resident_memory_bytes", "resident_bytes", 1, "Resident memory of the process."},
    {"node_free_memory_bytes", "free_bytes", 1, "Available memory."},
    {"node_receive_bytes_per_second", "goodput_in_bytes_per_s", 1, "Goodput received."},
    {"node_transmit_bytes_per_second", "goodput_out_bytes_per_s", 1, "Goodput sent."},
    {"node_rtt_seconds", "rtt_s", 1, "Round-trip time."},
    {"node_packet_loss_ratio", "packet_loss", 1, "Share of packets lost."},
    {"node_staleness_steps", "staleness_steps", 1, "Age of gradients when they are applied."},
    {"node_power_watts", "power_watts", 1, "Power of the CPU packages."},
    {"node_energy_joules_total", "energy_joules", 1, "Energy of the CPU packages."},
    {"node_card_load_ratio", "card_load", 1, "Share of time in which the node's card is busy."},
    {"node_card_used_memory_bytes", "card_used_bytes", 1, "Memory that the node uses on its card."},
    {"node_card_memory_bytes", "card_memory_bytes", 1, "Total memory of the node's card."},
    {"node_report_age_seconds", "age_s", 1, "Time since the node last sent metrics."},
    {0}};

static bool is_in_state(const json_t *node, const char *state)
{
    return strcmp(status_text(node, "state"), state) == 0;
}

static bool is_present(const json_t *node)
{
    return !is_in_state(node, "left") && !is_in_state(node, "lost");
}

static void write_head(FILE *out, const char *name, const char *help)
{
    fprintf(out, "# HELP gradwire_%s %s\n# TYPE gradwire_%s %s\n", name, help, name,
            strstr(name, "_total") ? "counter" : "gauge");
}

/* Status strings have no control characters, so only these two need escaping. */
static void write_label(FILE *out, const char *prefix, const char *value)
{
    fprintf(out, "%s=\"", prefix);
    for (; *value; value++) {
        if (*value == '"' || *value == '\\')
            fputc('\\', out);
        fputc(*value, out);
    }
    fputc('"', out);
}

/* Names need not be unique. */
static void write_node_labels(FILE *out, const json_t *node)
{
    write_label(out, "{node", status_text(node, "name"));
    fprintf(out, ",id=\"%.0f\"", status_number(node, "id"));
}

static void write_sample(FILE *out, const struct family *family, const json_t *node,
                         const char *phase, const json_t *value)
{
    if (!json_is_number(value))
        return;
    fprintf(out, "gradwire_%s", family->name);
    if (node)
        write_node_labels(out, node);
    if (phase)
        write_label(out, node ? ",phase" : "{phase", phase);
    fprintf(out, "%s %.15g\n", node || phase ? "}" : "", family->scale * json_number_value(value));
}

static void write_samples(FILE *out, const struct family *family, const json_t *node, json_t *value)
{
    write_sample(out, family, node, NULL, value);
    for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at))
        write_sample(out, family, node, json_object_iter_key(at), json_object_iter_value(at));
}

static const struct family *metrics_of(const char *job)
{
    if (strcmp(job, "matmul") == 0 || strcmp(job, "nearest") == 0)
        return matmul_metrics;
    return strcmp(job, "serve") == 0 ? serve_metrics : train_metrics;
}

static void write_job(FILE *out, const json_t *status)
{
    const json_t *bottleneck = json_object_get(status, "bottleneck");

    write_head(out, "info", "The job and its state.");
    write_label(out, "gradwire_info{name", status_text(status, "name"));
    write_label(out, ",kind", status_text(status, "job"));
    write_label(out, ",strategy", status_text(status, "strategy"));
    write_label(out, ",state", status_text(status, "state"));
    fputs("} 1\n", out);
    write_head(out, "bottleneck_info", "What limits the job.");
    write_label(out, "gradwire_bottleneck_info{kind", status_text(bottleneck, "kind"));
    write_label(out, ",node", status_text(bottleneck, "node"));
    fputs("} 1\n", out);
    for (const struct family *at = metrics_of(status_text(status, "job")); at->name; at++) {
        write_head(out, at->name, at->help);
        write_samples(out, at, NULL, json_object_get(status, at->key));
    }
}

static void write_node_counts(FILE *out, const json_t *nodes)
{
    static const char *const states[] = {"joining",  "active", "standby",
                                         "draining", "left",   "lost"};

    write_head(out, "nodes", "Nodes by state. Only the latest that left or were lost count.");
    for (size_t s = 0; s < sizeof states / sizeof *states; s++) {
        size_t count = 0;

        for (size_t i = 0; i < json_array_size(nodes); i++)
            count += is_in_state(json_array_get(nodes, i), states[s]);
        fprintf(out, "gradwire_nodes{state=\"%s\"} %zu\n", states[s], count);
    }
}

static void write_nodes(FILE *out, const json_t *nodes)
{
    for (const struct family *at = node_metrics; at->name; at++) {
        write_head(out, at->name, at->help);
        for (size_t i = 0; i < json_array_size(nodes); i++) {
            const json_t *node = json_array_get(nodes, i);

            if (is_present(node))
                write_samples(out, at, node, json_object_get(node, at->key));
        }
    }
}

static void write_cards(FILE *out, const json_t *nodes)
{
    write_head(out, "node_card_info", "The card that a node computes on.");
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);

        if (!is_present(node) || !*status_text(node, "card"))
            continue;
        fputs("gradwire_node_card_info", out);
        write_node_labels(out, node);
        write_label(out, ",card", status_text(node, "card"));
        fputs("} 1\n", out);
    }
}

static void write_count(FILE *out, const char *name, const char *help, uint64_t count)
{
    write_head(out, name, help);
    fprintf(out, "gradwire_%s %llu\n", name, (unsigned long long)count);
}

static void write_http(FILE *out, struct http_counters http)
{
    write_count(out, "http_connections", "Open HTTP connections within the limit.",
                http.connections);
    write_count(out, "http_excess_connections_total",
                "HTTP connections that came beyond the limit.", http.excess_connections);
    write_count(out, "http_refused_requests_total", "Requests answered with status 429.",
                http.refused_requests);
}

char *prometheus_text(const json_t *status, struct http_counters http)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);

    if (!out)
        return NULL;
    write_job(out, status);
    write_http(out, http);
    write_node_counts(out, json_object_get(status, "nodes"));
    write_nodes(out, json_object_get(status, "nodes"));
    write_cards(out, json_object_get(status, "nodes"));
    const bool failed = ferror(out) != 0;
    if (fclose(out) == 0 && !failed)
        return text;
    free(text);
    return NULL;
}
