# SPDX-License-Identifier: MIT
#
# Compatibility with the releases from 0.1.0 to 0.9.0; see README.md.
function(compat_test case)
  gradwire_script_test(NAME compat_${case} TIMEOUT 180 LABELS compat ${ARGN}
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${PROJECT_BINARY_DIR} ${case})
endfunction()

function(compat_torch_test case)
  gradwire_script_test(NAME compat_${case} TIMEOUT 180 LABELS compat ${ARGN}
    COMMAND tests/python/with-torch ${CMAKE_CURRENT_SOURCE_DIR}/check.py ${PROJECT_BINARY_DIR} ${case})
endfunction()

foreach(case configs resume edges finished_run matmul cluster exit_codes strategies strategies_on_nodes
    resume_workers replay federated preprocessing status fast_math robust_preprocessing
    image_preprocessing init_settings resume_servers product_status matmul_0_5_0
    nearest decision_log resume_auto_0_7_0 predicted_bits served_bits unfinished_searches_0_9_0
    old_tilings stopped_fast_math stopped_runs_0_9_0 guessed_encodings initializers
    federated_sites_0_9_0)
  compat_test(${case} e2e)
endforeach()
# The runs of resume_auto_0_8_0 and resume_auto_0_9_0 are slow enough for those releases to take local steps.
foreach(case unfinished_searches unfinished_searches_0_7_0 resume_auto resume_auto_0_6_0
    resume_auto_0_8_0 resume_auto_0_9_0 node_cache unfinished_searches_0_8_0 stopped_runs federated_sites)
  compat_test(${case} e2e long)
endforeach()
gradwire_script_test(NAME compat_formats TIMEOUT 180 LABELS compat e2e
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} every_value_is_stated
    same_command_continues switch_without_codec run_on_bad_disks newer_run newer_group
    same_command_after_the_end same_fit_continues replaced_rules)
foreach(case configs_on_nodes examples)
  compat_test(${case} e2e slow)
endforeach()
foreach(case libraries wire headers)
  compat_test(${case} checks)
endforeach()
gradwire_label(long compat_configs_on_nodes)
gradwire_label(quick compat_headers)
gradwire_label("quick;rdt/" compat_wire)
gradwire_label("quick;nn/" compat_predicted_bits compat_served_bits)
gradwire_label("quick;train/" compat_resume)
gradwire_label("quick;${matrix_folders}" compat_matmul)
# Programs built without a sanitizer cannot load libraries built with one.
if(NOT GRADWIRE_SANITIZE)
  # Where several releases have the same case, the gate runs that of the newest.
  foreach(case libgradwire python search_service link_traces matrix_service signatures
      blocking_rdt tickets_0_9_0 elastic_c_0_9_0 group_directory_0_9_0
      stored_status_0_9_0 unfinished_products_0_9_0 flags node_cache_0_9_0 pool_machines_0_9_0
      frames_0_9_0 finished_models)
    compat_test(${case} e2e)
  endforeach()
  gradwire_script_test(NAME compat_group_formats TIMEOUT 180 LABELS compat e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} group_on_bad_disks)
  gradwire_script_test(NAME compat_saved_models TIMEOUT 180 LABELS compat e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/formats.py ${PROJECT_BINARY_DIR} saved_models)
  gradwire_label("quick;python/" compat_signatures compat_matrix_service)
  gradwire_label("lib/;coordinator/serve/;${matrix_folders}" compat_matrix_service)
  foreach(case elastic_c group_directory tickets elastic_c_0_4_0 group_directory_0_4_0 stored_status
      tickets_0_4_0 unfinished_products stored_status_0_5_0 tickets_0_5_0 elastic_c_0_5_0
      group_directory_0_5_0 tickets_0_6_0 elastic_c_0_6_0 group_directory_0_6_0 stored_status_0_6_0
      unfinished_products_0_6_0 frames_0_6_0 tickets_0_7_0 elastic_c_0_7_0 group_directory_0_7_0
      stored_status_0_7_0 unfinished_products_0_7_0 builtin_pool tickets_0_8_0 elastic_c_0_8_0
      group_directory_0_8_0 stored_status_0_8_0 unfinished_products_0_8_0 node_cache_0_8_0 pool_machines
      frames released_peer)
    compat_test(${case} e2e long)
  endforeach()
  foreach(case interrupted_products interrupted_searches untouched_stores)
    gradwire_script_test(NAME compat_journal_${case} TIMEOUT 300 LABELS compat e2e long
      COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/journal_migration.py ${PROJECT_BINARY_DIR} ${case})
  endforeach()
  gradwire_script_test(NAME compat_journal_added_options TIMEOUT 300 LABELS compat pytorch
    COMMAND tests/python/with-torch ${CMAKE_CURRENT_SOURCE_DIR}/journal_migration.py ${PROJECT_BINARY_DIR}
      added_options)
  compat_torch_test(estimators_0_9_0 pytorch)
  compat_torch_test(stopped_workbook pytorch)
  foreach(case pytorch elastic_0_9_0 run_and_join_0_9_0)
    compat_torch_test(${case} pytorch imports_torch)
  endforeach()
  foreach(case finetune_nf4_0_5_0 finetune_elastic_0_9_0 finetune_split_0_9_0 trainer_0_9_0
      split_0_9_0)
    compat_torch_test(${case} pytorch imports_transformers)
  endforeach()
  foreach(case elastic split finetune_elastic finetune_split finetune_nf4 run_and_join trainer
      finetune_nf4_0_4_0 finetune_elastic_0_4_0 finetune_split_0_4_0 finetune_full chat merge
      continued_adapter elastic_0_3_0 split_0_3_0 pool elastic_0_4_0 run_and_join_0_4_0
      trainer_0_4_0 split_0_4_0 finetune_elastic_0_5_0 finetune_split_0_5_0 finetune_full_0_5_0
      held_out pool_0_5_0 elastic_0_5_0 run_and_join_0_5_0 trainer_0_5_0 split_0_5_0
      pending_answers pool_0_6_0 finetune_elastic_0_6_0 finetune_split_0_6_0 elastic_0_6_0
      run_and_join_0_6_0 trainer_0_6_0 split_0_6_0 pool_0_7_0 estimators elastic_0_7_0
      run_and_join_0_7_0 finetune_elastic_0_7_0 finetune_split_0_7_0 trainer_0_7_0 split_0_7_0
      pool_0_8_0 held_out_0_8_0 diloco_state estimators_0_8_0 elastic_0_8_0 run_and_join_0_8_0
      finetune_elastic_0_8_0 finetune_split_0_8_0 trainer_0_8_0 split_0_8_0 pool_0_9_0 held_out_0_9_0
      diloco_state_0_9_0)
    compat_torch_test(${case} integration)
  endforeach()
endif()
gradwire_script_test(NAME compat_folders TIMEOUT 180 LABELS compat integration
  COMMAND tests/python/with-torch -B ${CMAKE_CURRENT_SOURCE_DIR}/folders.py ${PROJECT_BINARY_DIR})
