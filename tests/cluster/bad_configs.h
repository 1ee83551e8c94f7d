/* SPDX-License-Identifier: MIT */
#ifndef TESTS_CLUSTER_BAD_CONFIGS_H
#define TESTS_CLUSTER_BAD_CONFIGS_H

/*
 * B19: configs that are wrong in one place.  A row replaces one line of the good config, or is a
 * --set, and says what the error must name.
 */

#include <stddef.h>

static const char *const good_lines[] = {
    "{",                                                                               /* 1 */
    "  \"model\": {\"input\": [2], \"layers\": [{\"dense\": 2}], \"loss\": \"mse\"},", /* 2 */
    "  \"data\": {",                                                                   /* 3 */
    "    \"train\": {\"images\": \"images\", \"labels\": \"labels\"},",                /* 4 */
    "    \"test\": {\"images\": \"images\", \"labels\": \"labels\"},",                 /* 5 */
    "    \"train_limit\": 10,  // the first ten",                                      /* 6 */
    "    \"test_limit\": 10,",                                                         /* 7 */
    "    \"normalize\": {\"scale\": 1, \"mean\": 0, \"deviation\": 1}",                /* 8 */
    "  },",                                                                            /* 9 */
    "  \"train\": { /* {\"epochs\": 7} is a comment,",                                 /* 10 */
    "               even over two lines */ \"strategy\": \"sync\",",                   /* 11 */
    "    \"epochs\": 1,",                                                              /* 12 */
    "    \"batch\": 64,",                                                              /* 13 */
    "    \"leaf\": 32,",                                                               /* 14 */
    "    \"seed\": 1,",                                                                /* 15 */
    "    \"drop_last\": false,",                                                       /* 16 */
    "    \"optimizer\": {\"name\": \"sgd\", \"lr\": 0.1}",                             /* 17 */
    "  },",                                                                            /* 18 */
    "  \"cluster\": {",                                                                /* 19 */
    "    \"nodes\": 2,",                                                               /* 20 */
    "    \"min_nodes\": 1,",                                                           /* 21 */
    "    \"wait_s\": 60,",                                                             /* 22 */
    "    \"dead_ms\": 2500,",                                                          /* 23 */
    "    \"stuck_s\": 60",                                                             /* 24 */
    "  }",                                                                             /* 25 */
    "}",                                                                               /* 26 */
};

enum { GOOD_LINES = sizeof good_lines / sizeof *good_lines };

struct bad_config {
    unsigned replaced; /* 0: none */
    const char *with;
    const char *set; /* NULL: none */
    unsigned line;   /* of the error; 0: it is that of --set */
    const char *key;
    const char *says; /* somewhere in the rest */
};

static const struct bad_config bad_configs[] = {
    {2, "\"modell\": {},", NULL, 2, "modell",
     "the closest match is model (allowed: model, data, train, cluster)"},
    {3, "\"dta\": {", NULL, 3, "dta", "the closest match is data ("},
    {6, "\"trainlimit\": 10,", NULL, 6, "data.trainlimit",
     "closest match is data.train_limit (allowed: train, test, train_limit, test_limit, normalize, "
     "augment, validation, standardize, impute, check_values, columns, csv, image)"},
    {7, "\"test-limit\": 10,", NULL, 7, "data.test-limit", "closest match is data.test_limit"},
    {8, "\"normalise\": {\"scale\": 1}", NULL, 8, "data.normalise",
     "closest match is data.normalize"},
    {8, "\"normalize\": {\"scal\": 1}", NULL, 8, "data.normalize.scal",
     "closest match is data.normalize.scale (allowed: scale, mean, deviation)"},
    {8, "\"normalize\": {\"std\": 1}", NULL, 8, "data.normalize.std",
     "allowed: scale, mean, deviation"},
    {4, "\"train\": {\"image\": \"images\", \"labels\": \"labels\"},", NULL, 4, "data.train.image",
     "closest match is data.train.images (allowed: images, labels, targets, table, label, target, "
     "folder, arrays, image_column, image_root)"},
    {5, "\"test\": {\"images\": \"images\", \"label\": \"labels\"},", NULL, 5, "data.test.label",
     "requires a table (allowed: with table)"},
    {10, "\"trian\": { /*", NULL, 10, "trian", "closest match is train "},
    {12, "\"epoch\": 1,", NULL, 12, "train.epoch",
     "closest match is train.epochs (allowed: strategy, codec, topk, reduce, epochs, "
     "batch, leaf, seed, init, new_head, freeze, class_weights, "
     "drop_last, checkpoint_every, checkpoint_every_s, checkpoint_keep, optimizer, stop, "
     "sync_every, workers, "
     "inner_state, overlap, servers, staleness, switch, outer, federated)"},
    {12, "\"epcohs\": 1,", NULL, 12, "train.epcohs", "closest match is train.epochs"},
    {12, "\"Epochs\": 1,", NULL, 12, "train.Epochs", "closest match is train.epochs"},
    {13, "\"batch_size\": 64,", NULL, 13, "train.batch_size",
     "allowed: strategy, codec, topk, reduce, epochs, batch"},
    {13, "\"bach\": 64,", NULL, 13, "train.bach", "closest match is train.batch"},
    {14, "\"leafs\": 64,", NULL, 14, "train.leafs", "closest match is train.leaf"},
    {15, "\"sead\": 64,", NULL, 15, "train.sead", "closest match is train.seed"},
    {16, "\"droplast\": true,", NULL, 16, "train.droplast", "closest match is train.drop_last"},
    {17, "\"optimiser\": {\"name\": \"sgd\"}", NULL, 17, "train.optimiser",
     "closest match is train.optimizer"},
    {17, "\"lr\": 0.1", NULL, 17, "train.lr", "closest match is train.optimizer.lr"},
    {17, "\"weight_decay\": 0.1", NULL, 17, "train.weight_decay",
     "closest match is train.optimizer.weight_decay"},
    {17, "\"optimizer\": {\"name\": \"sgd\", \"learning_rate\": 0.1}", NULL, 17,
     "train.optimizer.learning_rate",
     "allowed: name, lr, momentum, beta1, beta2, epsilon, weight_decay, clip, schedule"},
    {17, "\"optimizer\": {\"name\": \"adam\", \"beta\": 0.1}", NULL, 17, "train.optimizer.beta",
     "closest match is train.optimizer.beta1"},
    {20, "\"node\": 2,", NULL, 20, "cluster.node",
     "closest match is cluster.nodes (allowed: nodes, min_nodes, use_all_nodes, wait_s, dead_ms, "
     "stuck_s)"},
    {21, "\"minnodes\": 2,", NULL, 21, "cluster.minnodes", "closest match is cluster.min_nodes"},
    {22, "\"wait\": 2,", NULL, 22, "cluster.wait", "closest match is cluster.wait_s"},
    {23, "\"dead\": 2,", NULL, 23, "cluster.dead", "closest match is cluster.dead_ms"},
    {24, "\"stuck\": 1", NULL, 24, "cluster.stuck", "closest match is cluster.stuck_s"},
    {20, "\"batch\": 2,", NULL, 20, "cluster.batch", "closest match is train.batch"},
    {20, "\"\": 2,", NULL, 19, "cluster.", "unknown key"},
    {12, "\"optimizer.lr\": 0.1,", NULL, 17, "train.optimizer.lr", "unknown key"},
    {26, ", \"extra\": 1}", NULL, 26, "extra", "allowed: model, data, train, cluster"},
    {2, "\"model\": [],", NULL, 2, "model", "is an array (allowed: an object"},
    {2, "\"model\": \"mlp\",", NULL, 2, "model", "is a string (allowed: an object"},
    {2, "\"model\": null,", NULL, 2, "model", "is null (allowed: an object"},
    {2, "\"model\": 3,", NULL, 2, "model", "is an integer (allowed: an object"},
    {4, "\"train\": \"images\",", NULL, 4, "data.train", "is a string (allowed: an object)"},
    {4, "\"train\": [\"images\", \"labels\"],", NULL, 4, "data.train",
     "is an array (allowed: an object)"},
    {5, "\"test\": true,", NULL, 5, "data.test", "is true or false (allowed: an object)"},
    {4, "\"train\": {\"images\": 3, \"labels\": \"labels\"},", NULL, 4, "data.train.images",
     "3 is not allowed (allowed: the path of a file"},
    {4, "\"train\": {\"images\": \"images\", \"labels\": {}},", NULL, 4, "data.train.labels",
     "allowed: the path of a file"},
    {4, "\"train\": {\"images\": \"\", \"labels\": \"labels\"},", NULL, 4, "data.train.images",
     "allowed: the path of a file"},
    {4, "\"train\": {\"images\": null, \"labels\": \"labels\"},", NULL, 4, "data.train.images",
     "null is not allowed"},
    {6, "\"train_limit\": \"10\",", NULL, 6, "data.train_limit",
     "\"10\" is not allowed (allowed: an integer from 0"},
    {6, "\"train_limit\": 10.5,", NULL, 6, "data.train_limit",
     "10.5 is not allowed (allowed: an integer"},
    {6, "\"train_limit\": 1e3,", NULL, 6, "data.train_limit", "allowed: an integer"},
    {7, "\"test_limit\": [],", NULL, 7, "data.test_limit", "[] is not allowed"},
    {8, "\"normalize\": 255", NULL, 8, "data.normalize", "is an integer (allowed: an object)"},
    {8, "\"normalize\": {\"scale\": \"1/255\"}", NULL, 8, "data.normalize.scale",
     "\"1/255\" is not allowed (allowed: a number from 0"},
    {8, "\"normalize\": {\"mean\": false}", NULL, 8, "data.normalize.mean",
     "allowed: a number from -1e+09 and at most 1e+09"},
    {8, "\"normalize\": {\"deviation\": {}}", NULL, 8, "data.normalize.deviation",
     "allowed: a number above 0"},
    {11, "even */ \"strategy\": 1,", NULL, 11, "train.strategy",
     "1 is not allowed (allowed: one of sync local ssp async switch auto federated)"},
    {11, "even */ \"strategy\": \"gossip\",", NULL, 11, "train.strategy",
     "\"gossip\" is not allowed (allowed: one of sync local ssp async switch auto federated)"},
    {11, "even */ \"strategy\": \"\",", NULL, 11, "train.strategy", "allowed: one of sync local"},
    {11, "even */ \"strategy\": \"syn\",", NULL, 11, "train.strategy",
     "allowed: one of sync local"},
    {11, "even */ \"sync_every\": 10,", NULL, 11, "train.sync_every",
     "is 10, but sync synchronizes after every batch (allowed: 1, or with train.strategy local)"},
    {11, "even */ \"workers\": 4,", NULL, 11, "train.workers",
     "does not apply to train.strategy sync (allowed: with local ssp async switch, or sync and a "
     "train.codec)"},
    {11, "even */ \"outer\": {\"momentum\": 0.5},", NULL, 11, "train.outer.momentum",
     "does not apply to train.strategy sync (allowed: with local federated)"},
    {11, "even */ \"strategy\": \"local\", \"sync_every\": 0,", NULL, 11, "train.sync_every",
     "0 is not allowed (allowed: an integer from 1 to 1000000, or auto)"},
    {11, "even */ \"strategy\": \"local\", \"sync_every\": \"often\",", NULL, 11,
     "train.sync_every", "\"often\" is not allowed (allowed: an integer from 1"},
    {11, "even */ \"strategy\": \"local\", \"workers\": 65,", NULL, 11, "train.workers",
     "65 workers cannot share a batch of 64 (allowed: at most train.batch)"},
    {11, "even */ \"strategy\": \"local\", \"outer\": {\"momentum\": 1},", NULL, 11,
     "train.outer.momentum", "1 is not allowed (allowed: a number from 0 and below 1)"},
    {11, "even */ \"reduce\": \"gossip\",", NULL, 11, "train.reduce",
     "\"gossip\" is not allowed (allowed: one of auto star mesh tree ring)"},
    {12, "\"epochs\": \"3\",", NULL, 12, "train.epochs",
     "\"3\" is not allowed (allowed: an integer from 1 to 1000000)"},
    {12, "\"epochs\": true,", NULL, 12, "train.epochs", "true is not allowed"},
    {12, "\"epochs\": 2.0,", NULL, 12, "train.epochs", "2.0 is not allowed"},
    {12, "\"epochs\": null,", NULL, 12, "train.epochs", "null is not allowed"},
    {13, "\"batch\": [64],", NULL, 13, "train.batch",
     "[64] is not allowed (allowed: an integer from 1 to 1048576)"},
    {13, "\"batch\": {\"size\": 64},", NULL, 13, "train.batch", "{\"size\":64} is not allowed"},
    {14, "\"leaf\": \"auto\",", NULL, 14, "train.leaf", "allowed: an integer from 0 to 65536"},
    {15, "\"seed\": 0.5,", NULL, 15, "train.seed", "0.5 is not allowed"},
    {15, "\"seed\": \"one\",", NULL, 15, "train.seed", "\"one\" is not allowed"},
    {16, "\"drop_last\": 1,", NULL, 16, "train.drop_last",
     "1 is not allowed (allowed: true or false)"},
    {16, "\"drop_last\": \"false\",", NULL, 16, "train.drop_last",
     "\"false\" is not allowed (allowed: true or false)"},
    {16, "\"drop_last\": null,", NULL, 16, "train.drop_last", "null is not allowed"},
    {17, "\"optimizer\": \"adam\"", NULL, 17, "train.optimizer",
     "is a string (allowed: an object)"},
    {17, "\"optimizer\": {\"name\": \"adamax\"}", NULL, 17, "train.optimizer.name",
     "\"adamax\" is not allowed (allowed: one of sgd momentum adam nesterov adamw rmsprop)"},
    {17, "\"optimizer\": {\"name\": \"SGD\"}", NULL, 17, "train.optimizer.name",
     "allowed: one of sgd"},
    {17, "\"optimizer\": {\"name\": 0}", NULL, 17, "train.optimizer.name", "allowed: one of sgd"},
    {17, "\"optimizer\": {\"lr\": \"0.1\"}", NULL, 17, "train.optimizer.lr",
     "\"0.1\" is not allowed (allowed: a number above 0"},
    {20, "\"nodes\": \"two\",", NULL, 20, "cluster.nodes", "allowed: an integer from 1 to 1024"},
    {22, "\"wait_s\": false,", NULL, 22, "cluster.wait_s", "allowed: an integer from 1 to 86400"},
    {15, "\"federated\": {\"dataset\": 3},", NULL, 15, "train.federated.dataset",
     "3 is not allowed (allowed: a string"},
    {15, "\"federated\": {\"dataset\": \"Sky Lake\"},", NULL, 15, "train.federated.dataset",
     "\"Sky Lake\" is not allowed"},
    {15, "\"federated\": {\"dataset\": \"a\\u001b[2J\"},", NULL, 15, "train.federated.dataset",
     "allowed: a string"},
    {15,
     "\"federated\": {\"dataset\": "
     "\"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\"},",
     NULL, 15, "train.federated.dataset", "allowed: a string of up to 63"},
    {6, "\"train_limit\": -1,", NULL, 6, "data.train_limit", "-1 is not allowed"},
    {7, "\"test_limit\": 2000000000000000,", NULL, 7, "data.test_limit",
     "2000000000000000 is not allowed"},
    {8, "\"normalize\": {\"scale\": 1e10}", NULL, 8, "data.normalize.scale",
     "1e10 is not allowed (allowed: a number from 0"},
    {8, "\"normalize\": {\"scale\": -1}", NULL, 8, "data.normalize.scale", "-1 is not allowed"},
    {8, "\"normalize\": {\"deviation\": 0.0}", NULL, 8, "data.normalize.deviation",
     "0.0 is not allowed"},
    {8, "\"normalize\": {\"mean\": 1e300}", NULL, 8, "data.normalize.mean", "1e300 is not allowed"},
    {7, "\"augment\": {\"shift\": 1},", NULL, 7, "data.augment",
     "requires images (allowed: with model.input [height, width] or [channels, height, width]"},
    {7, "\"augment\": {\"shift\": -1},", NULL, 7, "data.augment.shift", "-1 is not allowed"},
    {7, "\"augment\": {\"flip\": true},", NULL, 7, "data.augment.flip",
     "true is not allowed (allowed: a number from 0 and at most 1)"},
    {12, "\"epochs\": 0,", NULL, 12, "train.epochs",
     "0 is not allowed (allowed: an integer from 1"},
    {12, "\"epochs\": -3,", NULL, 12, "train.epochs", "-3 is not allowed"},
    {12, "\"epochs\": 1000001,", NULL, 12, "train.epochs", "1000001 is not allowed"},
    {12, "\"epochs\": 4294967297,", NULL, 12, "train.epochs", "4294967297 is not allowed"},
    {13, "\"batch\": 0,", NULL, 13, "train.batch", "0 is not allowed"},
    {13, "\"batch\": -64,", NULL, 13, "train.batch", "-64 is not allowed"},
    {13, "\"batch\": 1048577,", NULL, 13, "train.batch", "1048577 is not allowed"},
    {13, "\"batch\": 9223372036854775807,", NULL, 13, "train.batch",
     "9223372036854775807 is not allowed"},
    {13, "\"batch\": 1048576,", NULL, 14, "train.leaf",
     "makes 32768 leaves (allowed: at most 4096)"},
    {14, "\"leaf\": 65537,", NULL, 14, "train.leaf", "65537 is not allowed"},
    {14, "\"leaf\": -1,", NULL, 14, "train.leaf", "-1 is not allowed"},
    {15, "\"seed\": -1,", NULL, 15, "train.seed", "-1 is not allowed"},
    {17, "\"optimizer\": {\"lr\": 0}", NULL, 17, "train.optimizer.lr",
     "0 is not allowed (allowed: a number above 0"},
    {17, "\"optimizer\": {\"lr\": -0.1}", NULL, 17, "train.optimizer.lr", "-0.1 is not allowed"},
    {17, "\"optimizer\": {\"lr\": 1e9}", NULL, 17, "train.optimizer.lr",
     "allowed: a number above 0 and at most 1000"},
    {17, "\"optimizer\": {\"name\": \"momentum\", \"momentum\": 1}", NULL, 17,
     "train.optimizer.momentum", "1 is not allowed (allowed: a number from 0 and below 1)"},
    {17, "\"optimizer\": {\"name\": \"momentum\", \"momentum\": -0.5}", NULL, 17,
     "train.optimizer.momentum", "-0.5 is not allowed"},
    {17, "\"optimizer\": {\"name\": \"adam\", \"beta1\": 1.5}", NULL, 17, "train.optimizer.beta1",
     "1.5 is not allowed"},
    {17, "\"optimizer\": {\"name\": \"adam\", \"beta2\": 1}", NULL, 17, "train.optimizer.beta2",
     "1 is not allowed"},
    {17, "\"optimizer\": {\"name\": \"adam\", \"epsilon\": 0}", NULL, 17, "train.optimizer.epsilon",
     "0 is not allowed"},
    {17, "\"optimizer\": {\"weight_decay\": -1}", NULL, 17, "train.optimizer.weight_decay",
     "-1 is not allowed"},
    {17, "\"optimizer\": {\"schedule\": \"sine\"}", NULL, 17, "train.optimizer.schedule",
     "(allowed: one of constant linear cosine step)"},
    {17, "\"optimizer\": {\"clip\": -1}", NULL, 17, "train.optimizer.clip", "-1 is not allowed"},
    {17, "\"optimizer\": {\"warmup\": 0.5}", NULL, 17, "train.optimizer.warmup",
     "0.5 is not allowed (allowed: an integer from 0"},
    {17, "\"optimizer\": {\"schedule\": \"step\", \"step_factor\": 0}", NULL, 17,
     "train.optimizer.step_factor", "0 is not allowed (allowed: a number above 0 and at most 1)"},
    {17, "\"optimizer\": {\"schedule\": \"step\", \"step_epochs\": 0}", NULL, 17,
     "train.optimizer.step_epochs", "0 is not allowed"},
    {17, "\"optimizer\": {\"schedule\": \"linear\", \"step_epochs\": 5}", NULL, 17,
     "train.optimizer.step_epochs",
     "does not apply to train.optimizer.schedule linear (allowed: with step)"},
    {16, "\"stop\": {\"metric\": \"loss\"},", NULL, 16, "train.stop.metric",
     "\"loss\" is not allowed (allowed: one of none test_loss test_accuracy)"},
    {16, "\"stop\": {\"patience\": 3},", NULL, 16, "train.stop.patience",
     "does not apply to train.stop.metric none (allowed: with test_loss test_accuracy)"},
    {16, "\"stop\": {\"metric\": \"test_loss\", \"patience\": 0},", NULL, 16, "train.stop.patience",
     "0 is not allowed (allowed: an integer from 1"},
    {16, "\"stop\": {\"metric\": \"test_loss\", \"min_delta\": -1},", NULL, 16,
     "train.stop.min_delta", "-1 is not allowed"},
    {5, "", "train.stop.metric=test_loss", 0, "train.stop.metric",
     "test_loss requires data.test or data.validation (allowed: none)"},
    {20, "\"nodes\": 0,", NULL, 20, "cluster.nodes", "0 is not allowed"},
    {20, "\"nodes\": 1025,", NULL, 20, "cluster.nodes", "1025 is not allowed"},
    {21, "\"min_nodes\": 3,", NULL, 21, "cluster.min_nodes",
     "is more than cluster.nodes (allowed: at most 2)"},
    {22, "\"wait_s\": 0,", NULL, 22, "cluster.wait_s", "0 is not allowed"},
    {23, "\"dead_ms\": 99,", NULL, 23, "cluster.dead_ms",
     "99 is not allowed (allowed: an integer from 100 to 600000)"},
    {17, "\"optimizer\": {\"name\": \"sgd\", \"momentum\": 0.9}", NULL, 17,
     "train.optimizer.momentum",
     "does not apply to train.optimizer.name sgd (allowed: with momentum nesterov)"},
    {17, "\"optimizer\": {\"name\": \"momentum\", \"beta1\": 0.9}", NULL, 17,
     "train.optimizer.beta1",
     "does not apply to train.optimizer.name momentum (allowed: with adam adamw)"},
    {2, "", NULL, 1, "model", "is missing (allowed: an object)"},
    {4, "", NULL, 3, "data.train", "is missing"},
    {4, "\"train\": {},", NULL, 4, "data.train.images", "is missing"},
    {4, "\"train\": {\"images\": \"images\"},", NULL, 4, "data.train.labels", "is missing"},
    {5, "\"test\": {\"images\": \"images\"},", NULL, 5, "data.test.labels",
     "is missing (allowed: images and labels, a table, or a folder)"},
    {5, "\"test\": {},", NULL, 5, "data.test.images", "is missing"},
    {4, "\"train\": {\"table\": \"images\", \"labels\": \"labels\"},", NULL, 4, "data.train.labels",
     "cannot be combined with table (allowed: images and labels, a table, or a folder)"},
    {4, "\"train\": {\"images\": \"images\", \"labels\": \"labels\", \"label\": \"last\"},", NULL,
     4, "data.train.label", "requires a table"},
    {4, "\"train\": {\"table\": \"images\", \"targets\": \"labels\"},", NULL, 4,
     "data.train.targets", "cannot be combined with table"},
    {4, "\"train\": {\"images\": \"images\", \"labels\": \"labels\", \"targets\": \"labels\"},",
     NULL, 4, "data.train.targets", "cannot be combined with labels (allowed: one of the two)"},
    {4, "\"train\": {\"table\": \"images\", \"label\": \"a\", \"target\": \"b\"},", NULL, 4,
     "data.train.target", "cannot be combined with label (allowed: one of the two)"},
    {4, "\"train\": {\"images\": \"images\", \"targets\": \"labels\", \"target\": \"b\"},", NULL, 4,
     "data.train.target", "requires a table"},
    {4, "\"train\": {\"images\": \"images\", \"targets\": \"labels\"},", NULL, 5, "data.test",
     "has labels and data.train targets (allowed: the same in both)"},
    {4, "\"train\": {\"table\": \"images\", \"label\": 4},", NULL, 4, "data.train.label",
     "4 is not allowed (allowed: a string of up to 255 bytes on one line)"},
    {4, "\"train\": {\"table\": \"images\", \"label\": \"a\\nb\"},", NULL, 4, "data.train.label",
     "is not allowed"},
    {4, "\"train\": {\"table\": \"images\", \"label\": \"\"},", NULL, 4, "data.train.label",
     "is not allowed"},
    {4, "\"train\": {\"images\": \"nowhere\", \"labels\": \"labels\"},", NULL, 4,
     "data.train.images", "/nowhere: No such file or directory (allowed: the path of a file)"},
    {4, "\"train\": {\"images\": \"images\", \"labels\": \".\"},", NULL, 4, "data.train.labels",
     "not a regular file"},
    {5, "\"test\": {\"images\": \"/nowhere/at/all\", \"labels\": \"labels\"},", NULL, 5,
     "data.test.images", "cannot read /nowhere/at/all: No such file"},
    {5, "\"test\": {\"images\": \"empty\", \"labels\": \"labels\"},", NULL, 5, "data.test.images",
     "the file is empty"},
    {0, NULL, "train.epochs=0", 0, "train.epochs", "0 is not allowed"},
    {0, NULL, "train.epochs=many", 0, "train.epochs",
     "\"many\" is not allowed (allowed: an integer from 1 to 1000000)"},
    {0, NULL, "train.epochs=", 0, "train.epochs", "\"\" is not allowed"},
    {0, NULL, "train.epoch=3", 0, "train.epoch", "the closest match is train.epochs"},
    {0, NULL, "train.lr=0.1", 0, "train.lr", "the closest match is train.optimizer.lr"},
    {0, NULL, "train.optimizer.lr=NaN", 0, "train.optimizer.lr", "\"NaN\" is not allowed"},
    {0, NULL, "train.optimizer.lr=1e999", 0, "train.optimizer.lr", "is not allowed"},
    {0, NULL, "train=3", 0, "train", "is an integer (allowed: an object)"},
    {0, NULL, "train.epochs.x=3", 0, "train.epochs", "{\"x\":3} is not allowed"},
    {0, NULL, "cluster.min_nodes=9", 0, "cluster.min_nodes", "is more than cluster.nodes"},
    {0, NULL, "model=3", 0, "model", "is an integer"},
    {0, NULL, "x=1", 0, "x", "unknown key"},
    {0, NULL, "data.train.images=nowhere", 0, "data.train.images", "cannot read"},
    {0, NULL, "data.train.images=/nowhere/data/mnist/a", 0, "data.train.images",
     "No such file or directory (allowed: the path of a file); tools/datasets in the source tree "
     "fetches it"},
    {0, NULL, "train.epochs", 0, "train.epochs", "not a setting (allowed: section.key=value)"},
    {0, NULL, "=3", 0, "=3", "not a setting"},
    {0, NULL, "train..epochs=3", 0, "train.", "unknown key"},
};

enum { BAD_CONFIGS = sizeof bad_configs / sizeof *bad_configs };

#endif
