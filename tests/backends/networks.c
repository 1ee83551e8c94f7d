/* SPDX-License-Identifier: MIT */
#include "networks.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The JSON here has single quotes, which need no escape. */
static const char residual_block[] =
    "'blocks':{'basic':{'params':{'width':null,'stride':1,'project':false},'layers':["
    "{'conv':'$width','kernel':3,'stride':'$stride','pad':1,'bias':false},'batch_norm','relu',"
    "{'conv':'$width','kernel':3,'pad':1,'bias':false},{'batch_norm':true,'name':'body'},"
    "{'if':'$project','conv':'$width','kernel':1,'stride':'$stride','from':'input'},"
    "{'if':'$project','batch_norm':true},{'if':'$project','add':'body'},"
    "{'unless':'$project','add':'input'},'relu']}}";

static const struct entry {
    uint32_t leaf, batch;
    const char *model;
} entries[] = {
    /* examples/fashion-mlp.json */
    {32, 256, "'input':[784],'layers':[{'dense':512},'relu',{'dense':512},'relu',{'dense':10}]"},
    /* examples/lenet5.json */
    {8, 64,
     "'input':[28,28],'layers':[{'conv':6,'kernel':5,'pad':2},'tanh',{'max_pool':2},"
     "{'conv':16,'kernel':5},'tanh',{'max_pool':2},"
     "{'dense':120},'tanh',{'dense':84},'tanh',{'dense':10}]"},
    /* The start of ResNet-18, with fewer channels and pixels. */
    {8, 20,
     "'input':[3,48,48],'layers':[{'conv':16,'kernel':7,'stride':2,'pad':3,'bias':false},"
     "'batch_norm','relu',{'max_pool':3,'stride':2,'pad':1},{'block':'basic','width':16},"
     "{'block':'basic','width':32,'stride':2,'project':true},'global_pool',{'dense':10}]"},
    /* examples/mlp-200x3.json */
    {16, 128,
     "'input':[784],'layers':[{'dense':200},'sigmoid',{'dense':200},'sigmoid',"
     "{'dense':200},'sigmoid',{'dense':10}]"},
    /* Wide layers, and many classes. */
    {16, 40,
     "'input':[300],'layers':[{'dense':2048},'layer_norm','relu',{'dropout':0.1},{'dense':1000}]"},
    /* Two that nearly fill the largest tiles, which a card with one multiprocessor then chooses. */
    {32, 125,
     "'input':[3,4,5],'layers':[{'conv':61,'kernel':2,'stride':2},'relu',{'dense':125},'tanh',"
     "{'dense':121},'relu',{'dense':3}]"},
    {16, 29, "'input':[5,4,2],'layers':[{'conv':61,'kernel':2,'stride':2},'relu',{'dense':3}]"},
};

/* It follows the others.  A bias would hide the tiny values. */
static const struct entry for_tiny_inputs = {
    8, 20,
    "'input':[3,6,6],'layers':[{'conv':5,'kernel':2,'bias':false},'relu',{'max_pool':2},"
    "{'dense':17,'bias':false},'relu',{'dense':3,'bias':false}]"};

enum { ENTRIES = sizeof entries / sizeof *entries };

struct network network_open(uint64_t idx)
{
    const size_t place = idx % (ENTRIES + 1);
    const struct entry *entry = place < ENTRIES ? &entries[place] : &for_tiny_inputs;
    struct network network = {
        .leaf = entry->leaf, .batch = entry->batch, .has_tiny_inputs = place == ENTRIES};
    struct nn_error error;
    char json[2048];

    snprintf(json, sizeof json, "{%s,%s,'loss':'cross_entropy'}", residual_block, entry->model);
    for (char *quote = json; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    if (nn_model_open(&network.model, json, strlen(json), &error) < 0) {
        fprintf(stderr, "%s: %s: %s\n", json, error.key, error.text);
        abort();
    }
    return network;
}
