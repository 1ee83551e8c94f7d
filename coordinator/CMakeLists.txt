# SPDX-License-Identifier: MIT
#
# gradwire-coordinator.  coordinator_core is the part without sockets, files and clocks: tests and
# the simulator link it too.

# python/native/ takes the code of `predict` into a shared library.
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_C_VISIBILITY_PRESET hidden)

add_library(coordinator_core STATIC
  membership/inspection.c membership/members.c membership/patience.c membership/unreached.c
  job/lifecycle.c job/plan_layout.c job/planner.c job/tasks.c
  elastic/tally.c elastic/tally_alone.c elastic/tally_text.c
  elastic/backoff.c elastic/deadline.c elastic/main_role.c elastic/refresh.c elastic/stages.c elastic/views.c elastic/waiting.c
  elastic/elastic.c elastic/ending.c elastic/furthest.c elastic/identity.c
  elastic/idling.c elastic/lost_work.c elastic/roles.c
  elastic/slowdown.c elastic/table.c elastic/group_map.c
  elastic/plan/candidates.c elastic/plan/choose.c elastic/plan/cost.c elastic/plan/estimate.c
  elastic/plan/explain.c elastic/plan/followers.c elastic/plan/growth.c elastic/plan/places.c elastic/plan/policy.c
  elastic/plan/quality.c elastic/plan/remedy.c elastic/plan/round_shares.c elastic/plan/step_shares.c
  elastic/decision_log.c
  strategy/async.c strategy/auto.c strategy/compression.c strategy/local.c strategy/ssp.c
  strategy/auto_quality.c strategy/learning.c
  strategy/round_plan.c strategy/switch.c strategy/sync.c
  train/best.c train/control.c train/coord.c train/evaluation.c train/group.c train/journal.c train/roster.c
  train/admission.c train/card_speed.c train/link_probe.c train/link_rates.c train/throttling.c
  train/catch_up.c train/donors.c train/peer_probe.c train/shared_links.c train/topology.c
  train/placement.c train/segments.c train/service.c train/snapshot.c train/watchdog.c
  train/contributions.c train/divergence.c train/time_alone.c
  train/save.c federated/aggregation.c federated/federation.c federated/round.c federated/sites.c
  federated/groups.c
  dispatch/ops/cutting.c dispatch/ops/dense.c dispatch/local_share.c dispatch/panels/receiver_limit.c dispatch/stages.c
  dispatch/ops/inference.c dispatch/ops/product.c dispatch/ops/search.c dispatch/ops/sum.c
  dispatch/freivalds.c dispatch/partial_sums.c dispatch/search/corpus_io.c dispatch/search/search_io.c dispatch/tile_io.c dispatch/tile_load.c
  dispatch/bands/band_choice.c dispatch/bands/band_map.c dispatch/bands/band_owners.c dispatch/bands/band_speed.c dispatch/bands/band_tiles.c
  dispatch/bands/bands.c
  dispatch/audit.c dispatch/balance.c dispatch/forecast.c dispatch/panels/link_meter.c dispatch/panels/panel_supply.c
  dispatch/panels/hash_task.c dispatch/panels/node_disk.c dispatch/panels/panel_hashes.c dispatch/panels/packing_task.c dispatch/panels/panel_packing.c dispatch/panels/panel_source.c dispatch/panels/peer_links.c dispatch/panels/send_turns.c
  dispatch/ranking.c dispatch/read_cache.c dispatch/region.c dispatch/search/row_bounds.c
  dispatch/search/bound_seeds.c dispatch/search/seed_io.c dispatch/tile_group.c dispatch/tile_records.c
  dispatch/block_plan.c dispatch/dispatcher.c dispatch/local_task.c dispatch/node_queue.c
  dispatch/panels/operand_cache.c dispatch/operation.c dispatch/overlap.c dispatch/product_check.c dispatch/scheduler.c dispatch/panels/slice_panels.c dispatch/speed.c dispatch/working_memory.c)
target_link_libraries(coordinator_core PUBLIC train blocks cluster nn_readers PRIVATE gradwire_options m)
set_source_files_properties(dispatch/freivalds.c PROPERTIES COMPILE_OPTIONS -O3)

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)

if(NOT GRADWIRE_CORE)
  # Not through pkg-config, which would also require the development files of GnuTLS.
  find_library(MICROHTTPD microhttpd)
  pkg_check_modules(ZIP REQUIRED IMPORTED_TARGET libzip)
  pkg_check_modules(NCURSES IMPORTED_TARGET ncursesw)
  if(NOT MICROHTTPD OR NOT NCURSES_FOUND)
    message(FATAL_ERROR "--http needs libmicrohttpd, and top needs ncursesw (Debian: "
      "libmicrohttpd-dev libncurses-dev). Install them, or build without these features: "
      "cmake --preset core")
  endif()
endif()

# Adds STEM.c, the only user of a library, to a target.  The core build takes STEM_absent.c instead.
# The library's flags reach only that file, so a compiler cache shares all other objects.
function(add_wrapper target stem library)
  if(GRADWIRE_CORE)
    target_sources(${target} PRIVATE ${stem}_absent.c)
    return()
  endif()
  set(wrapper ${target}_wrapper)
  add_library(${wrapper} OBJECT ${stem}.c)
  target_compile_definitions(${wrapper} PRIVATE _GNU_SOURCE)
  target_link_libraries(${wrapper} PRIVATE cluster nn gradwire_options PkgConfig::JANSSON ${library})
  target_sources(${target} PRIVATE $<TARGET_OBJECTS:${wrapper}>)
  target_link_libraries(${target} INTERFACE $<LINK_ONLY:${library}>)
endfunction()

add_library(coordinator_listen STATIC listen/socket_path.c listen/tcp_peer.c
  listen/unix_listener.c)
target_compile_definitions(coordinator_listen PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_listen PUBLIC cluster nn
  PRIVATE gradwire_options Threads::Threads PkgConfig::JANSSON)
add_wrapper(coordinator_listen listen/http "${MICROHTTPD}")

add_library(coordinator_store STATIC store/product_dir.c store/tile_journal.c
  store/checkpoint.c store/checkpoint_migration.c store/checkpoint_state.c store/csv_writer.c store/float_text.c
  store/text_file.c store/json_reader.c store/log_file.c store/replay.c store/room.c store/run_log.c store/rundir.c
  store/run_index.c store/stored_run.c store/file_system.c store/tile_file.c
  store/group_files.c store/group_migration.c store/group_work.c store/run_migration.c store/summary.c)
target_compile_definitions(coordinator_store PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_store PUBLIC blocks cluster nn_readers PRIVATE gradwire_options m)
add_wrapper(coordinator_store store/npz_writer PkgConfig::ZIP)

add_library(coordinator_decisions STATIC store/decision_check.c store/decision_fields.c
  store/decision_json.c store/decision_reader.c store/decision_writer.c)
target_compile_definitions(coordinator_decisions PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(coordinator_decisions PUBLIC coordinator_store coordinator_core
  PRIVATE gradwire_options PkgConfig::JANSSON)

add_library(coordinator_search STATIC search/match_log.c search/match_sort.c search/match_store.c
  search/distinct_search.c search/equal_rows.c search/match_groups.c search/top_expansion.c
  search/record_file.c search/survey.c search/top_row.c search/top_table.c search/top_verify.c)
target_compile_definitions(coordinator_search PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_search PUBLIC coordinator_store coordinator_core PRIVATE gradwire_options Threads::Threads)
set_source_files_properties(search/equal_rows.c search/survey.c PROPERTIES COMPILE_OPTIONS -O3)

add_library(coordinator_status STATIC status/board.c status/bottleneck.c status/control_socket.c
  status/finetune_status.c status/product_limit.c
  status/curve.c status/document.c status/history.c status/load.c status/model.c status/view.c)
target_compile_definitions(coordinator_status PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_status PUBLIC coordinator_store coordinator_listen PkgConfig::JANSSON
  PRIVATE gradwire_options Threads::Threads m)

add_custom_command(OUTPUT start_node_script.c DEPENDS launch/embed_script.cmake launch/start_node.sh VERBATIM
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=start_node_script.c -P ${CMAKE_CURRENT_SOURCE_DIR}/launch/embed_script.cmake)
add_library(coordinator_run STATIC start_node_script.c
  launch/command_line.c run/rerun.c run/run_match.c
  launch/args.c launch/dismiss.c launch/launcher.c launch/remote.c launch/standalone.c
  launch/host_list.c launch/port_holder.c launch/ssh_dialogue.c launch/ssh_nodes.c launch/ssh_runner.c
  launch/ssh_askpass.c launch/ssh_retry.c launch/ssh_settings.c launch/ssh_streams.c
  driver/driver.c driver/in_process.c driver/join_command.c driver/run_key.c driver/monitor.c driver/progress.c
  setup/assessment.c setup/class_weights.c setup/datasets.c setup/image_loading.c setup/setup.c setup/template.c
  setup/folder_kind.c setup/input_checks.c
  setup/calibration.c setup/data_defaults.c setup/messages.c setup/predictor.c
  setup/rarity.c setup/table_parts.c setup/tuning.c setup/untrained.c
  run/ending.c run/result.c run/resume.c run/session.c run/training.c
  serve/dispatch_budget.c serve/dispatch_loop.c inference/dataset_outputs.c inference/prediction.c
  inference/loaded_model.c inference/prediction_array.c inference/prediction_device.c inference/probabilities.c
  inference/score.c inference/score_targets.c
  run/advice.c run/auto_switch.c run/cards.c run/closing.c run/safeguards.c
  matmul/advice.c matmul/failure.c matmul/input_file.c matmul/journal_writer.c matmul/matmul.c matmul/operands.c
  matmul/earlier_work.c matmul/input_hasher.c matmul/match_files.c matmul/match_formats.c matmul/output_file.c
  matmul/journal_migration.c matmul/tile_migration.c matmul/work_hash.c
  matmul/ops/matches.c matmul/ops/matrix.c matmul/ops/product.c matmul/ops/search.c matmul/ops/sum.c
  matmul/options.c matmul/result_files.c matmul/stored_product.c matmul/summary.c matmul/tracker.c matmul/tree_advice.c
  matmul/records/id_repeats.c matmul/records/id_warnings.c
  matmul/records/input_request.c matmul/records/record_child.c matmul/records/record_copy.c
  matmul/records/archive_names.c matmul/records/other_files.c
  matmul/records/record_source.c matmul/records/record_stream.c matmul/records/row_ids.c matmul/records/shard_list.c
  matmul/records/shard_order.c
  matmul/records/folder_child.c matmul/work_choice.c matmul/name_pairing.c)
# This vectorizes the search for integers that were rounded.
set_source_files_properties(matmul/stored_product.c PROPERTIES COMPILE_OPTIONS -O3)
set_source_files_properties(inference/prediction.c inference/probabilities.c
  PROPERTIES COMPILE_OPTIONS "-O3;-fopenmp-simd;-fno-trapping-math")
if(CMAKE_C_COMPILER_ID MATCHES "Clang") # It warns where a sanitizer keeps it from vectorizing.
  set_property(SOURCE inference/probabilities.c APPEND PROPERTY COMPILE_OPTIONS -Wno-pass-failed)
endif()
target_compile_definitions(coordinator_run PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_run PUBLIC coordinator_status coordinator_search coordinator_core node_core
  PRIVATE gradwire_options)

add_subdirectory(serve/dashboard)
add_library(coordinator_serve STATIC serve/call.c serve/call_operands.c serve/matrix_client.c serve/regions.c serve/snapshot.c
  serve/call_search.c serve/guarded_map.c serve/kept_corpus.c serve/matrix_memory.c serve/operand_origin.c serve/strided.c serve/ops/product.c serve/ops/search.c serve/ops/sum.c
  inference/batcher.c inference/inference_api.c inference/json_data.c inference/model_inputs.c inference/model_outputs.c
  inference/form_data.c inference/models.c inference/request_body.c inference/tensors.c)
target_compile_definitions(coordinator_serve PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(coordinator_serve PUBLIC coordinator_dashboard coordinator_run coordinator_listen
  PRIVATE gradwire_options PkgConfig::JANSSON)

add_library(coordinator_cmd STATIC cmd/command.c cmd/list.c cmd/init_arrays.c cmd/init_columns.c cmd/init_photos.c
  cmd/eval.c cmd/group.c cmd/init.c cmd/init_config.c cmd/keygen.c cmd/launch.c
  cmd/matmul.c cmd/operate.c cmd/plan.c cmd/predict.c cmd/serve.c cmd/train.c cmd/verify.c
  cmd/explain.c cmd/explain_document.c cmd/explain_print.c cmd/explain_replay.c cmd/explain_settings.c
  cmd/describe.c cmd/eval_data.c cmd/explain_training.c cmd/init_pretrained.c cmd/init_commands.c cmd/init_list.c cmd/init_remedies.c)
target_compile_definitions(coordinator_cmd PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(coordinator_cmd PUBLIC coordinator_serve coordinator_decisions PRIVATE gradwire_options)
add_wrapper(coordinator_cmd cmd/top PkgConfig::NCURSES)

add_executable(coordinator cmd/main.c)
target_compile_definitions(coordinator PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(coordinator PRIVATE coordinator_cmd gradwire_options)
set_target_properties(coordinator PROPERTIES OUTPUT_NAME gradwire-coordinator)
install(TARGETS coordinator RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
