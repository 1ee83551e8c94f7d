# SPDX-License-Identifier: MIT
#
# Compatibility with the releases from 0.1.0 to 0.10.0; see README.md.  The gate has the newest fixture of each kind
# of store, and the cases on interfaces.  All other cases are `long`, or with PyTorch `integration`.
function(compat_test case)
  gradwire_script_test(NAME compat_${case} TIMEOUT 180 LABELS compat ${ARGN}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${PROJECT_BINARY_DIR} ${case})
endfunction()

function(compat_torch_test case)
  gradwire_script_test(NAME compat_${case} TIMEOUT 180 LABELS compat ${ARGN}
    COMMAND tests/python/with-torch ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${PROJECT_BINARY_DIR} ${case})
endfunction()

# ---------- the gate ----------

gradwire_script_test(NAME compat_format_numbers LABELS compat checks
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/format_numbers.py)
foreach(case libraries wire headers)
  compat_test(${case} checks)
endforeach()
foreach(case stopped_runs_0_10_0 kept_tickets federated_sites_0_10_0 site_sketches tunnel_key
    ordered_product unfinished_searches_0_9_0)
  compat_test(${case} e2e)
endforeach()
if(TARGET linkemu)
  compat_test(stopped_study netns slow)
endif()
gradwire_label(quick compat_headers compat_format_numbers)
gradwire_label("quick;rdt/" compat_wire)
gradwire_label("quick;train/" compat_stopped_runs_0_10_0)
gradwire_label("quick;${matrix_folders}" compat_ordered_product)

# Programs built without a sanitizer cannot load libraries built with one.
if(NOT GRADWIRE_SANITIZE)
  foreach(case matrix_service signatures blocking_rdt flags finished_models_0_10_0 frames_0_10_0
      numpy_elastic written_outputs tickets_0_9_0 elastic_c_0_9_0 group_directory_0_9_0
      stored_status_0_9_0 unfinished_products_0_9_0 node_cache_0_9_0 pool_machines_0_9_0)
    compat_test(${case} e2e)
  endforeach()
  gradwire_label("quick;nn/" compat_finished_models_0_10_0)
  gradwire_label("quick;python/" compat_signatures compat_matrix_service)
  gradwire_label("lib/;coordinator/serve/;${matrix_folders}" compat_matrix_service)
  foreach(case pytorch elastic_0_10_0 run_and_join_0_9_0 pool_0_9_0 diloco_state_0_9_0)
    compat_torch_test(${case} pytorch imports_torch)
  endforeach()
  # transformers also imports scikit-learn and pandas, which the estimators need.
  foreach(case split_0_10_0 estimators_0_10_0 finetune_elastic_0_9_0 finetune_split_0_9_0
      held_out_0_9_0 trainer_0_9_0)
    compat_torch_test(${case} pytorch imports_transformers)
  endforeach()
endif()

# ---------- long ----------

foreach(case configs resume edges finished_run matmul cluster exit_codes strategies strategies_on_nodes
    resume_workers replay federated preprocessing status fast_math robust_preprocessing
    image_preprocessing init_settings resume_servers product_status matmul_0_5_0 nearest decision_log
    predicted_bits served_bits old_tilings stopped_fast_math guessed_encodings initializers node_cache
    unfinished_searches unfinished_searches_0_7_0 unfinished_searches_0_8_0 stopped_runs
    stopped_runs_0_9_0 federated_sites federated_sites_0_9_0 resume_auto resume_auto_0_6_0
    resume_auto_0_7_0 resume_auto_0_8_0 resume_auto_0_9_0 resume_auto_0_10_0)
  compat_test(${case} e2e long)
endforeach()
foreach(case configs_on_nodes examples)
  compat_test(${case} e2e slow long)
endforeach()
gradwire_script_test(NAME compat_formats TIMEOUT 180 LABELS compat e2e long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} every_value_is_stated
    same_command_continues switch_without_codec run_on_bad_disks newer_run newer_group
    same_command_after_the_end replaced_rules)

if(NOT GRADWIRE_SANITIZE)
  foreach(case libgradwire python search_service link_traces finished_models frames_0_9_0
      elastic_c group_directory tickets elastic_c_0_4_0 group_directory_0_4_0 stored_status
      tickets_0_4_0 unfinished_products stored_status_0_5_0 tickets_0_5_0 elastic_c_0_5_0
      group_directory_0_5_0 tickets_0_6_0 elastic_c_0_6_0 group_directory_0_6_0 stored_status_0_6_0
      unfinished_products_0_6_0 frames_0_6_0 tickets_0_7_0 elastic_c_0_7_0 group_directory_0_7_0
      stored_status_0_7_0 unfinished_products_0_7_0 builtin_pool tickets_0_8_0 elastic_c_0_8_0
      group_directory_0_8_0 stored_status_0_8_0 unfinished_products_0_8_0 node_cache_0_8_0 pool_machines
      frames released_peer)
    compat_test(${case} e2e long)
  endforeach()
  gradwire_script_test(NAME compat_group_formats TIMEOUT 180 LABELS compat e2e long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} group_on_bad_disks)
  gradwire_script_test(NAME compat_saved_models TIMEOUT 180 LABELS compat e2e long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} saved_models
      same_fit_continues)
  foreach(case interrupted_products interrupted_searches untouched_stores)
    gradwire_script_test(NAME compat_journal_${case} TIMEOUT 300 LABELS compat e2e long
      COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/journal_migration.py ${PROJECT_BINARY_DIR} ${case})
  endforeach()
endif()

# ---------- integration ----------

if(NOT GRADWIRE_SANITIZE)
  foreach(case elastic elastic_0_3_0 elastic_0_4_0 elastic_0_5_0 elastic_0_6_0 elastic_0_7_0
      elastic_0_8_0 elastic_0_9_0 run_and_join run_and_join_0_4_0 run_and_join_0_5_0 run_and_join_0_6_0
      run_and_join_0_7_0 run_and_join_0_8_0 pool pool_0_5_0 pool_0_6_0 pool_0_7_0 pool_0_8_0 diloco_state)
    compat_torch_test(${case} integration imports_torch)
  endforeach()
  foreach(case split split_0_3_0 split_0_4_0 split_0_5_0 split_0_6_0 split_0_7_0 split_0_8_0 split_0_9_0
      trainer trainer_0_4_0 trainer_0_5_0 trainer_0_6_0 trainer_0_7_0 trainer_0_8_0
      finetune_elastic finetune_elastic_0_4_0 finetune_elastic_0_5_0 finetune_elastic_0_6_0
      finetune_elastic_0_7_0 finetune_elastic_0_8_0 finetune_split finetune_split_0_4_0
      finetune_split_0_5_0 finetune_split_0_6_0 finetune_split_0_7_0 finetune_split_0_8_0
      finetune_nf4 finetune_nf4_0_4_0 finetune_nf4_0_5_0 finetune_full finetune_full_0_5_0
      chat merge continued_adapter held_out held_out_0_8_0 estimators estimators_0_8_0 estimators_0_9_0)
    compat_torch_test(${case} integration imports_transformers)
  endforeach()
  # A fork would save these nothing: their Python programs are started by other programs.
  foreach(case stopped_workbook pending_answers)
    compat_torch_test(${case} integration)
  endforeach()
  gradwire_script_test(NAME compat_journal_added_options TIMEOUT 300 LABELS compat integration
    COMMAND tests/python/with-torch ${CMAKE_CURRENT_SOURCE_DIR}/journal_migration.py ${PROJECT_BINARY_DIR}
      added_options)
endif()
gradwire_script_test(NAME compat_folders TIMEOUT 180 LABELS compat integration
  COMMAND tests/python/with-torch -B ${CMAKE_CURRENT_SOURCE_DIR}/folders.py ${PROJECT_BINARY_DIR})
