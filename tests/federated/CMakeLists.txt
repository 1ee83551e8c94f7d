# SPDX-License-Identifier: MIT
add_executable(sim_federated sim.c exposure.c oracle.c study.c ../sim/member.c ../sim/plan.c ../sim/watch.c)
target_compile_definitions(sim_federated PRIVATE _GNU_SOURCE)
target_compile_options(sim_federated PRIVATE -ffp-contract=off)
target_link_libraries(sim_federated PRIVATE coordinator_core node_core fingerprint_once gradwire_options m)
set_target_properties(sim_federated PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
set(seeds 150)
if(GRADWIRE_SANITIZE)
  set(seeds 25)
endif()
gradwire_script_test(NAME sim_federated COMMAND sim_federated 1 ${seeds} LABELS sim TIMEOUT 300)

gradwire_test(NAME test_site SOURCES test_site.c study.c LIBS coordinator_core node_core m LABELS node)
target_compile_definitions(test_site PRIVATE _GNU_SOURCE)
gradwire_test(NAME test_rows SOURCES test_rows.c LIBS node_core m LABELS node)
target_compile_definitions(test_rows PRIVATE _GNU_SOURCE)
gradwire_test(NAME test_admission SOURCES test_admission.c study.c LIBS coordinator_core node_core m LABELS coordinator)
target_compile_definitions(test_admission PRIVATE _GNU_SOURCE)

foreach(case one_node_equals_local fedprox_equals_numpy tables image_folders refusals stop_and_resume
             nodes_come_and_go own_decimal_mark unchecked_tables secure_batch_norm log_targets deep_images
             fixed_groups a_group_outlives_the_other private_by_default asks_at_a_terminal resumes_with_groups_of_one
             calibrates_after_the_last_round refusals_of_pooled_runs avoids_leaves_of_one records_of_a_site
             approval approval_of_frozen_layers early_stopping_follows_the_test_samples small_clip
             records_of_links permissions_of_records consent_and_class_weights old_runs_keep_their_batches)
  gradwire_script_test(NAME e2e_federated_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${PROJECT_SOURCE_DIR}/tests/e2e/federated.py ${case})
endforeach()
set(oracles /usr/bin/python3 ${PROJECT_SOURCE_DIR}/tests/e2e/federated_oracles.py)
gradwire_script_test(NAME e2e_federated_pooled TIMEOUT 180 LABELS e2e COMMAND ${oracles} pooled 0 4)
gradwire_script_test(NAME e2e_federated_drift TIMEOUT 180 LABELS e2e COMMAND ${oracles} drift 0 1)
gradwire_script_test(NAME e2e_federated_sums TIMEOUT 180 LABELS e2e COMMAND ${oracles} sums 0 1)
gradwire_script_test(NAME e2e_federated_resumed TIMEOUT 180 LABELS e2e COMMAND ${oracles} resumed 0 1)
gradwire_script_test(NAME e2e_federated_pooled_many TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} pooled 4 40)
gradwire_script_test(NAME e2e_federated_drift_many TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} drift 1 19)
gradwire_script_test(NAME e2e_federated_norms TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} norms 0 6)
gradwire_script_test(NAME e2e_federated_columns TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} columns 0 3)
gradwire_script_test(NAME e2e_federated_unequal TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} unequal 0 4)
gradwire_script_test(NAME e2e_federated_sums_many TIMEOUT 600 LABELS e2e slow long COMMAND ${oracles} sums 1 6)
set_property(TEST e2e_federated_nodes_come_and_go e2e_federated_asks_at_a_terminal APPEND PROPERTY LABELS threads)
gradwire_label(long e2e_federated_calibrates_after_the_last_round e2e_federated_small_clip)
gradwire_label(quick sim_federated e2e_federated_one_node_equals_local)

# The gate has shorter tests of the same code.
gradwire_label(long e2e_federated_a_group_outlives_the_other e2e_federated_approval_of_frozen_layers
  e2e_federated_asks_at_a_terminal e2e_federated_records_of_a_site e2e_federated_deep_images
  e2e_federated_avoids_leaves_of_one e2e_federated_early_stopping_follows_the_test_samples
  e2e_federated_fixed_groups e2e_federated_log_targets e2e_federated_refusals
  e2e_federated_refusals_of_pooled_runs e2e_federated_resumes_with_groups_of_one
  e2e_federated_secure_batch_norm e2e_federated_tables e2e_federated_unchecked_tables)
