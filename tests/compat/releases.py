# SPDX-License-Identifier: MIT
"""The release from which each case was recorded."""
from functools import partial

import cases
import commands
import groups
import inference
import keys
import models
import nodes
import products
import programs
import results
import searches
import stopped
import strategies
import studies
import transport

# A build's --version does not identify it: ed2dce32 also calls itself 0.2.0.
COMMITS = {"0.1.0": "f82644b", "0.2.0": "53bdc87", "ed2dce32": "ed2dce32", "0.3.0": "7cae5d31", "0.4.0": "e34cfd2c",
           "0.5.0": "7691cd78", "0.6.0": "e61a3fe1", "0.7.0": "0f4c96cb", "0.8.0": "fecc25f8",
           "0.9.0": "2381279d", "0.10.0": "d09cd0386"}


def repeated(release, **earlier_cases):
    """Returns cases NAME_X_Y_Z, which run the given ones on the fixtures of release X.Y.Z."""
    for name, earlier_case in earlier_cases.items():
        case = partial(earlier_case, release=release)
        case.__name__ = f"{name}_{release.replace('.', '_')}"
        yield case


RELEASES = {
    "0.1.0": (cases.configs, cases.configs_on_nodes, cases.examples, cases.resume, cases.finished_run, cases.matmul,
              cases.cluster, cases.edges, cases.exit_codes),
    "0.2.0": (strategies.strategies, strategies.strategies_on_nodes, strategies.resume_workers, strategies.replay,
              strategies.federated, strategies.preprocessing, strategies.status,
              programs.libgradwire, programs.python, programs.pytorch),
    "ed2dce32": (groups.elastic, groups.split, groups.elastic_c, groups.group_directory,
                 models.fast_math, models.robust_preprocessing, models.image_preprocessing, models.estimators,
                 models.init_settings),
    "0.3.0": (commands.finetune_elastic, commands.finetune_split, commands.finetune_nf4, commands.run_and_join,
              commands.tickets, commands.trainer, groups.elastic_0_3_0, groups.split_0_3_0),
    "0.4.0": (results.finetune_elastic_0_4_0, results.finetune_split_0_4_0, results.finetune_nf4_0_4_0,
              results.finetune_full, results.chat, results.merge, results.continued_adapter, results.stored_status,
              commands.run_and_join_0_4_0, commands.pool, commands.tickets_0_4_0,
              commands.trainer_0_4_0, groups.elastic_0_4_0, groups.split_0_4_0, groups.elastic_c_0_4_0,
              groups.group_directory_0_4_0, strategies.resume_servers),
    "0.5.0": (products.unfinished_products, products.product_status, products.matmul_0_5_0,
              strategies.resume_auto, results.finetune_elastic_0_5_0,
              results.finetune_split_0_5_0, results.finetune_nf4_0_5_0, results.finetune_full_0_5_0,
              results.stored_status_0_5_0, results.held_out, commands.run_and_join_0_5_0, commands.pool_0_5_0,
              commands.tickets_0_5_0, commands.trainer_0_5_0, groups.elastic_0_5_0,
              groups.split_0_5_0, groups.elastic_c_0_5_0, groups.group_directory_0_5_0),
    "0.6.0": (searches.unfinished_searches, searches.nearest, searches.search_service, groups.decision_log,
              results.pending_answers, searches.old_tilings,
              *repeated("0.6.0", unfinished_products=products.unfinished_products, resume_auto=strategies.resume_auto,
                        frames=stopped.frames,
                        elastic_c=groups.elastic_c, group_directory=groups.group_directory, tickets=commands.tickets,
                        stored_status=results.stored_status, run_and_join=commands.run_and_join, pool=commands.pool,
                        finetune_elastic=partial(results.resumed, name="elastic"),
                        finetune_split=partial(results.resumed, name="split"),
                        trainer=commands.trainer, elastic=groups.elastic, split=groups.split)),
    "0.7.0": (inference.predicted_bits, inference.served_bits,
              *repeated("0.7.0", unfinished_products=products.unfinished_products),
              searches.unfinished_searches_0_7_0, nodes.node_cache, nodes.builtin_pool, transport.link_traces,
              *repeated("0.7.0", resume_auto=strategies.resume_auto,
                        elastic_c=groups.elastic_c, group_directory=groups.group_directory, tickets=commands.tickets,
                        stored_status=results.stored_status, run_and_join=commands.run_and_join, pool=commands.pool,
                        finetune_elastic=partial(results.resumed, name="elastic"),
                        finetune_split=partial(results.resumed, name="split"),
                        trainer=commands.trainer, elastic=groups.elastic, split=groups.split)),
    "0.8.0": (stopped.stopped_runs, stopped.federated_sites, stopped.frames, stopped.stopped_workbook,
              cases.initializers, stopped.guessed_encodings, searches.unfinished_searches_0_8_0,
              stopped.stopped_fast_math, nodes.pool_machines, programs.diloco_state,
              *repeated("0.8.0", unfinished_products=products.unfinished_products, node_cache=nodes.cache_of_service,
                        resume_auto=strategies.resume_auto,
                        elastic_c=groups.elastic_c, group_directory=groups.group_directory, tickets=commands.tickets,
                        stored_status=results.stored_status, run_and_join=commands.run_and_join, pool=commands.pool,
                        finetune_elastic=partial(results.resumed, name="elastic"),
                        finetune_split=partial(results.resumed, name="split"),
                        held_out=partial(results.held_out, names=("elastic",)), estimators=models.estimators,
                        trainer=commands.trainer, elastic=groups.elastic, split=groups.split)),
    "0.9.0": (stopped.stopped_runs_0_9_0, models.finished_models, searches.unfinished_searches_0_9_0,
              *repeated("0.9.0", unfinished_products=products.unfinished_products, node_cache=nodes.cache_of_service,
                        resume_auto=strategies.resume_auto, federated_sites=stopped.federated_sites,
                        frames=stopped.frames, pool_machines=nodes.pool_machines, diloco_state=programs.diloco_state,
                        elastic_c=groups.elastic_c, group_directory=groups.group_directory, tickets=commands.tickets,
                        stored_status=results.stored_status, run_and_join=commands.run_and_join, pool=commands.pool,
                        finetune_elastic=partial(results.resumed, name="elastic"),
                        finetune_split=partial(results.resumed, name="split"),
                        held_out=partial(results.held_out, names=("elastic",)), estimators=models.estimators,
                        trainer=commands.trainer, elastic=groups.elastic, split=groups.split)),
    "0.10.0": (stopped.stopped_runs_0_10_0, stopped.site_sketches, keys.tunnel_key, keys.kept_tickets,
               groups.numpy_elastic, products.ordered_product, studies.stopped_study, commands.written_outputs,
               programs.headers, programs.libraries, programs.blocking_rdt, programs.signatures, commands.flags,
               products.matrix_service, transport.wire, transport.released_peer,
               *repeated("0.10.0", finished_models=models.finished_models, frames=stopped.frames,
                         resume_auto=strategies.resume_auto, federated_sites=stopped.federated_sites,
                         estimators=models.estimators, elastic=groups.elastic, split=groups.split)),
}
CASES = {case.__name__: case for release in RELEASES.values() for case in release}


def unneeded_releases(name):
    """A case needs the fixtures of its own release, and at most the data, keys and model of the earliest ones."""
    order = list(RELEASES)
    own = next(release for release in order if CASES[name] in RELEASES[release])
    last_shared = min(order.index(own), order.index("0.3.0"))
    return [release for release in order[last_shared + 1:] if release != own]
