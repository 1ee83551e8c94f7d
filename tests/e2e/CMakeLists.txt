# SPDX-License-Identifier: MIT
#
# Real processes over the loopback interface.
foreach(case quickstart b03_stops_early b07_prime_samples b08_b17_unequal_shares b10_evaluation
             b07_averaging b15_dropout averaging_costs_fewer_bytes trained_weights_go_on
             b24_one_line_a_step json_lines both_protocols bad_links samples_are_sent
             verify_names_the_difference a_run_stands_for_its_weights examples plan_counts_weights)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/training.py ${case})
endforeach()
foreach(case b04_any_order b05_too_few_nodes b06_addresses several_addresses b06_right_token b06_wrong_token
             b06_bad_token_files no_files_to_read
             local_nodes_are_nodes b18_garbage b19_bad_configs usage
             b21_kernel b25_less_than_the_machine b22_disk b22_no_room files_in_the_way closed_streams nobody_reads
             paths_not_utf8 b23_interrupted b23_terminated b23_hangup b23_doubled
             b23_given_up killed_local_node orphans io_uring_refused
             frozen_node_comes_back late_node no_node_left no_node_left_at_once
             killed_remote_node lost_coordinator t44_restarted_coordinator node_gives_up not_finite)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/operation.py ${case})
endforeach()
foreach(case pauses_and_continues federated_run_pauses nodes_keep_the_only_copy
             local_run_stops_only_after_saving launched_run_stops_only_after_saving checkpoints_by_time)
  gradwire_script_test(NAME e2e_storage_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/storage.py ${case})
endforeach()
gradwire_script_test(NAME e2e_installed TIMEOUT 180 LABELS e2e slow long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/training.py installed)
# A signal in the first milliseconds, which under a sanitizer are those of its own start.
gradwire_script_test(NAME e2e_early_signals TIMEOUT 180 LABELS e2e slow long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/operation.py early_signals)
# Half a minute is waited for once: nothing in it is new to a sanitizer.
gradwire_script_test(NAME e2e_b04_half_a_minute TIMEOUT 180 LABELS e2e slow long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/operation.py b04_half_a_minute)
foreach(case formats_are_one_curve augmented_images_are_one_curve floats_travel evaluation predicted_in_c
             a_file_that_gets_shorter a_file_that_changes_between_jobs a_file_that_changes_in_a_job
             b19_b20_bad_files)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/data.py ${case})
endforeach()
foreach(case one_curve evaluation yes_or_no refused)
  gradwire_script_test(NAME e2e_targets_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/targets.py ${case})
endforeach()
# Whole trainings that compare weights: their code is the sanitizers' in shorter ones.
set_property(TEST e2e_targets_one_curve e2e_formats_are_one_curve e2e_augmented_images_are_one_curve e2e_evaluation
  e2e_b15_dropout e2e_b08_b17_unequal_shares e2e_averaging_costs_fewer_bytes
  APPEND PROPERTY LABELS slow)
foreach(case nodes_keep_the_state local_crash stopped_run several_runs changed_inputs live_run
             other_directory printed_options lost_node too_many_nodes launch_again federated_crash
             stale_gradient_warning)
  gradwire_script_test(NAME e2e_rerun_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/rerun.py ${case})
endforeach()
set_property(TEST e2e_rerun_federated_crash e2e_rerun_several_runs APPEND PROPERTY LABELS long)
set_property(TEST e2e_rerun_too_many_nodes APPEND PROPERTY LABELS slow) # The sanitizers need more address space.
foreach(case runs_once resumes mistakes)
  gradwire_script_test(NAME e2e_launch_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/launch.py ${case})
endforeach()
foreach(case matrices pods local_host)
  gradwire_script_test(NAME e2e_launch_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/launch_matrices.py ${case})
endforeach()
set(rank_addresses /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/rank_addresses.py)
foreach(case listed_addresses named_addresses library)
  gradwire_script_test(NAME e2e_rank_${case} TIMEOUT 180 LABELS e2e netns slow long COMMAND ${rank_addresses} ${case})
endforeach()
gradwire_script_test(NAME e2e_rank_dead_networks TIMEOUT 180 LABELS e2e netns slow long
  COMMAND ${rank_addresses} dead_networks)
foreach(case backend engines finetune)
  gradwire_script_test(NAME e2e_rank_${case} TIMEOUT 600 LABELS e2e netns integration COMMAND ${rank_addresses} ${case})
endforeach()
set(ipv4_only /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/ipv4_only.py)
foreach(case nodes dashboard rdt_cat)
  gradwire_script_test(NAME e2e_ipv4_${case} TIMEOUT 180 LABELS e2e netns slow long COMMAND ${ipv4_only} ${case})
endforeach()
foreach(case tcp library netem pool pytorch script finetune)
  gradwire_script_test(NAME e2e_ipv4_${case} TIMEOUT 600 LABELS e2e netns integration COMMAND ${ipv4_only} ${case})
endforeach()
gradwire_script_test(NAME e2e_rdt_keys TIMEOUT 180 LABELS e2e netns slow
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/rdt_keys.py)
foreach(case wrong_keys changed_data taken_port)
  gradwire_script_test(NAME e2e_staying_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/staying.py ${case})
endforeach()
# A node with --idle would get no CPU beside other tests.
foreach(case idle owner_returns)
  gradwire_script_test(NAME e2e_staying_${case} TIMEOUT 180 LABELS e2e serial
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/staying.py ${case})
  set_property(TEST e2e_staying_${case} PROPERTY RUN_SERIAL ON)
endforeach()
foreach(case jobs shells_and_paths failing_hosts endings questions many)
  gradwire_script_test(NAME e2e_hosts_${case} TIMEOUT 180 LABELS e2e integration
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/hosts.py ${case})
endforeach()
foreach(case every_job shells_and_master changing_paths different_job_at_the_address second_login
    noisy_script login_scripts silent_loss no_second_question)
  gradwire_script_test(NAME e2e_hosts_${case} TIMEOUT 180 LABELS e2e integration
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/hosts_tunnel.py ${case})
endforeach()
foreach(case jump_host_password jump_host_without_terminal jump_host_with_a_locked_key dropped_login
    channel_timeout client_settings)
  gradwire_script_test(NAME e2e_hosts_${case} TIMEOUT 180 LABELS e2e integration
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/hosts_logins.py ${case})
endforeach()
foreach(case slurm mpirun mpich torchrun elastic matrices_slurm matrices_mpi matrices_torchrun)
  gradwire_script_test(NAME e2e_launch_${case} TIMEOUT 300 LABELS e2e integration
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/launchers.py ${case})
endforeach()
foreach(case finetune_srun finetune_mpirun finetune_torchrun finetune_shells
             finetune_slurm_gpus finetune_shared_gpus finetune_containers finetune_threads)
  gradwire_script_test(NAME e2e_launch_${case} TIMEOUT 600 LABELS e2e integration
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/launchers.py ${case})
endforeach()
foreach(case metrics_and_drain stop_kill_resume resumed_run_gathers drain_as_the_run_begins
             killed_while_stopping saved_runs top federated bottlenecks)
  gradwire_script_test(NAME e2e_monitoring_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/monitoring.py ${case})
endforeach()
foreach(case parts_add_up changing_nodes advice)
  gradwire_script_test(NAME e2e_closing_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/closing.py ${case})
endforeach()
set_property(TEST e2e_closing_advice APPEND PROPERTY LABELS long slow)
foreach(case keeps_the_state without_checkpoint refusals)
  gradwire_script_test(NAME e2e_auto_switch_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/auto_switch.py ${case})
endforeach()
foreach(case advice_with_own_nodes advice_standalone advice_with_hosts advice_under_a_launcher)
  gradwire_script_test(NAME e2e_auto_switch_${case} TIMEOUT 180 LABELS e2e long slow
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/auto_switch.py ${case})
endforeach()
# A sanitizer would itself be the bottleneck.
set_property(TEST e2e_monitoring_federated e2e_monitoring_bottlenecks APPEND PROPERTY LABELS slow)
gradwire_script_test(NAME e2e_federated_example TIMEOUT 180 LABELS e2e slow long
  COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/federated_example.py ${PROJECT_BINARY_DIR})
foreach(case nohup cpu_quota renamed_directory)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/environment.py ${case})
endforeach()
foreach(case codecs chosen_fraction worker_state_survives one_worker_is_sync server_dies stale_gradients
    defaults_of_workers strategies_keep_the_accuracy stop_resume_replay auto_keeps_the_accuracy refusals)
  gradwire_script_test(NAME e2e_strategies_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/strategies.py ${case})
endforeach()
foreach(case named_zones invalid_name)
  gradwire_script_test(NAME e2e_zones_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/zone_names.py ${case})
endforeach()
foreach(case gradients rounds bad_setting)
  gradwire_script_test(NAME e2e_packing_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/packing.py ${case})
endforeach()
foreach(case reductions codec_reductions ring peers_with_a_token shared_memory large_samples)
  gradwire_script_test(NAME e2e_exchange_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/exchange.py ${case})
endforeach()
foreach(case standby use_all_nodes bad_cpu_limits shares_follow_speed slow_to_prepare straggler
             straggler_between_steps)
  gradwire_script_test(NAME e2e_scheduling_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/scheduling.py ${case})
endforeach()
foreach(case from_nodes_sync from_nodes_local from_nodes_early_stopping all_nodes_lost)
  gradwire_script_test(NAME e2e_recovery_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/recovery.py ${case})
endforeach()
foreach(case all_stopped adaptive_workers second_attempt lost_before_a_snapshot damaged_log)
  gradwire_script_test(NAME e2e_handover_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/handover.py ${case})
endforeach()
foreach(case firewall outbound_firewall firewall_mid_run hole_punching symmetric_nat loopback_node
    same_nat new_address relayed_ranks tcp_only)
  gradwire_script_test(NAME e2e_reachability_${case} TIMEOUT 180 LABELS e2e long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/reachability.py ${case})
endforeach()
foreach(case printed_command one_way late_name_and_stay)
  gradwire_script_test(NAME e2e_joining_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/joining.py ${case})
endforeach()
foreach(case training running_job matrices_and_keys federated blocked bad_links)
  gradwire_script_test(NAME e2e_doctor_${case} TIMEOUT 180 LABELS e2e long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/doctor.py ${case})
endforeach()
# These add no code paths for a sanitizer.
set_property(TEST e2e_scheduling_use_all_nodes e2e_scheduling_shares_follow_speed e2e_scheduling_slow_to_prepare
    e2e_scheduling_straggler_between_steps
    e2e_recovery_from_nodes_sync e2e_recovery_from_nodes_local e2e_recovery_all_nodes_lost
    e2e_reachability_firewall e2e_reachability_hole_punching e2e_reachability_symmetric_nat
  APPEND PROPERTY LABELS slow)
# Sanitizers cannot run under qemu-user.
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64" AND NOT GRADWIRE_SANITIZE)
  foreach(case training resume replay matmul)
    gradwire_script_test(NAME e2e_mixed_cpus_${case} TIMEOUT 180 LABELS e2e long
      COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/mixed_cpus.py ${case})
  endforeach()
  add_executable(cpu_choices cpu_choices.c)
  target_link_libraries(cpu_choices PRIVATE blocks rdt_core gradwire_options)
  set_target_properties(cpu_choices PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
  foreach(case vendors hidden_features this_machine)
    gradwire_script_test(NAME e2e_cpu_${case} LABELS e2e
      COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/cpu_vendors.py ${case})
  endforeach()
  gradwire_label(long e2e_cpu_hidden_features e2e_cpu_quota e2e_cpu_vendors)
endif()
# The second coordinator must start within the node's fixed 2.5 s timeout.
set_property(TEST e2e_t44_restarted_coordinator PROPERTY RUN_SERIAL ON)
set_property(TEST e2e_t44_restarted_coordinator APPEND PROPERTY LABELS serial)
foreach(case recorded not_recorded)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/recording.py ${case})
endforeach()
foreach(case b03_resumed b11_resume_other_n stopped_says_where resumed_with_a_token done_is_not_resumed
             b12_killed_at_any_time short_log in_the_way resume_refuses)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/checkpoints.py ${case})
endforeach()
# Long under a sanitizer, and what is new in them for one is in the others.
foreach(case b09_scale killed_coordinator exit_6_is_resumed damaged)
  gradwire_script_test(NAME e2e_${case} TIMEOUT 180 LABELS e2e slow
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/checkpoints.py ${case})
endforeach()
foreach(case initializers activations images trainings samples learned numbers faults strategies)
  gradwire_script_test(NAME e2e_import_${case} TIMEOUT 180 LABELS e2e slow long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/importing.py ${case})
endforeach()
foreach(case small_shapes element_wise any_nodes_same_bits against_numpy loss_and_death a_frozen_node
             a_late_node_helps
             no_node_left b06_tokens b20_bad_files b22_output b22_output_is_a_link b22_no_room
             stopped stopped_in_process says_when_local_is_faster)
  gradwire_script_test(NAME e2e_matmul_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/matrices.py ${case})
endforeach()
gradwire_script_test(NAME e2e_matmul_two_thousand TIMEOUT 180 LABELS e2e slow long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/matrices.py two_thousand)
foreach(case storage transposes precision headers other_formats stopped_early killed
    remounted narrow_types long_runs small_integers symmetric search_options search_outputs table_mistakes
    private_copies)
  gradwire_script_test(NAME e2e_matmul_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/matrix_files.py ${case})
endforeach()
foreach(case resumed_twice stale_work input_changes full_disk stopped_while_printing monitored
    partly_hashed stale_matches)
  gradwire_script_test(NAME e2e_matmul_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/matrix_files.py ${case})
endforeach()
foreach(case formats choices folders ids id_columns row_numbers names missing_shards python_child
    reordered)
  gradwire_script_test(NAME e2e_record_files_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/record_files.py ${case})
endforeach()
foreach(case missing_libraries training without_python saved_datasets sets)
  gradwire_script_test(NAME e2e_stale_shards_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/stale_shards.py ${case})
endforeach()
gradwire_script_test(NAME e2e_record_files_resumed TIMEOUT 180 LABELS e2e long
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/record_files.py resumed)
gradwire_script_test(NAME e2e_record_files_conversions TIMEOUT 300 LABELS e2e integration
  COMMAND tests/python/with-torch -B ${CMAKE_CURRENT_SOURCE_DIR}/record_files.py conversions)
function(machine_test case)
  gradwire_script_test(NAME e2e_machine_${case} TIMEOUT 400 LABELS e2e ${ARGN}
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/machines.py ${case})
endfunction()
machine_test(old_coordinator)
machine_test(newer_cpu long)
machine_test(many_partial_sums long)
# A sanitizer's own memory does not fit the limits that the tests set, and its library must load first.
if(NOT GRADWIRE_SANITIZE)
  machine_test(without_ipv6)
  machine_test(address_space)
  machine_test(training)
  machine_test(chosen_threads)
  machine_test(predictions)
  machine_test(few_threads long)
  machine_test(little_memory long)
  foreach(case small_jobs named_limits small_memory_high stolen_buffer idle_nodes refused_node served_models
      served_photos served_tables crowded_server many_clients)
    gradwire_script_test(NAME e2e_memory_${case} TIMEOUT 180 LABELS e2e long
      COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/memory_limits.py ${case})
  endforeach()
  machine_test(busy_cores serial)
  set_property(TEST e2e_machine_busy_cores PROPERTY RUN_SERIAL ON)
  gradwire_script_test(NAME e2e_matmul_larger_than_memory TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/matrix_files.py larger_than_memory)
  gradwire_script_test(NAME e2e_matmul_b25_too_large TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/matrices.py b25_too_large)
  gradwire_script_test(NAME e2e_b25_too_many_parameters TIMEOUT 180 LABELS e2e long
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/operation.py b25_too_many_parameters)
  gradwire_script_test(NAME e2e_little_ram TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/environment.py little_ram)
endif()
gradwire_script_test(NAME one_curve TIMEOUT 600 LABELS e2e slow long
  COMMAND python3 ${PROJECT_SOURCE_DIR}/tools/one-curve --quick --bin ${PROJECT_BINARY_DIR}/bin)
gradwire_script_test(NAME one_curve_faults TIMEOUT 600 LABELS e2e slow long
  COMMAND python3 ${PROJECT_SOURCE_DIR}/tools/one-curve --faults --quick
    --bin ${PROJECT_BINARY_DIR}/bin)
# What the thread sanitizer sees, where all is ten times slower: every kind of run and of ending once.
set_property(TEST e2e_quickstart e2e_samples_are_sent e2e_b06_right_token e2e_b21_kernel e2e_b22_disk
    e2e_nobody_reads e2e_b23_interrupted e2e_killed_local_node e2e_no_node_left e2e_lost_coordinator
    e2e_t44_restarted_coordinator e2e_averaging_costs_fewer_bytes e2e_resumed_with_a_token
    e2e_b12_killed_at_any_time e2e_matmul_element_wise e2e_matmul_loss_and_death
    e2e_matmul_a_frozen_node e2e_matmul_a_late_node_helps e2e_matmul_stopped_in_process e2e_matmul_resumed_twice
  APPEND PROPERTY LABELS threads)
add_dependencies(tests_with_threads coordinator node)
# Long under the address sanitizer, and what is new in them for it is in the others.
set_property(TEST e2e_b03_stops_early e2e_b07_averaging e2e_frozen_node_comes_back e2e_late_node e2e_killed_remote_node
    e2e_b11_resume_other_n e2e_resume_refuses e2e_matmul_small_shapes e2e_matmul_against_numpy
  APPEND PROPERTY LABELS slow)
# Debian's NumPy and Pillow belong to /usr/bin/python3.
foreach(case spellings mistakes warnings limits columns_by_name preprocessing dtypes images
             state_dicts matmul init_and_predict nodes_and_resume text_encodings)
  gradwire_script_test(NAME e2e_user_files_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/user_files.py ${case})
endforeach()
foreach(case same_results nodes_map_the_file larger_than_memory)
  gradwire_script_test(NAME e2e_mapped_arrays_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/mapped_arrays.py ${case})
endforeach()
gradwire_label(long e2e_mapped_arrays_nodes_map_the_file)
# A sanitizer's shadow memory exceeds this test's limit.
gradwire_label("long;slow" e2e_mapped_arrays_larger_than_memory)
foreach(case targets logits scales no_false_alarms channels_last scrambled_pixels written_defaults
    single_values log_targets checkpoint_of_older_run)
  gradwire_script_test(NAME e2e_setting_checks_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/setting_checks.py ${case})
endforeach()
foreach(case pixels large_jpegs bad_files contrast layouts vanishing_classes tables progress cache)
  gradwire_script_test(NAME e2e_photos_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/photos.py ${case})
endforeach()
foreach(case json_rows error_cells other_formats)
  gradwire_script_test(NAME e2e_table_formats_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/table_formats.py ${case})
endforeach()
gradwire_script_test(NAME e2e_table_formats_workbooks TIMEOUT 180 LABELS e2e integration
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/table_formats.py workbooks)

foreach(case constants_and_ranges gaps_and_sentinels dates_and_amounts codes_and_words labels guesses shared_bins
  on_nodes)
  gradwire_script_test(NAME e2e_columns_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/columns.py ${case})
endforeach()
foreach(case thousands markers spellings subtotals large_numbers dates_and_units)
  gradwire_script_test(NAME e2e_misread_tables_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/misread_tables.py ${case})
endforeach()
gradwire_script_test(NAME e2e_table_oracle TIMEOUT 180 LABELS e2e
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/table_oracle.py 2)
gradwire_script_test(NAME e2e_table_oracle_seeds TIMEOUT 600 LABELS e2e slow long
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/table_oracle.py 20)
foreach(oracle search strategy)
  gradwire_script_test(NAME e2e_${oracle}_oracle TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${oracle}_oracle.py few)
  gradwire_script_test(NAME e2e_${oracle}_oracle_many TIMEOUT 900 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${oracle}_oracle.py many)
endforeach()
foreach(case whole_columns distant_values names negative_values bytes_and_floats formula_guards)
  gradwire_script_test(NAME e2e_unusable_data_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/unusable_data.py ${case})
endforeach()
foreach(case keys too_many_codes rare_values sorted_texts)
  gradwire_script_test(NAME e2e_large_tables_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/large_tables.py ${case})
endforeach()
foreach(case identifiers sentinels leaks formats cells passed_to_train encodings answers images several_machines
             table_parts notations)
  gradwire_script_test(NAME e2e_remedies_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/remedies.py ${case})
endforeach()
# test_robust and the other cases give the sanitizers the same code.
set_property(TEST e2e_columns_dates_and_amounts e2e_columns_codes_and_words APPEND PROPERTY LABELS slow)

gradwire_script_test(NAME e2e_engine LABELS e2e long
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/engine.py blocks slow_cpu_warns bf16)
gradwire_script_test(NAME e2e_engine_threads LABELS e2e threads
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/engine.py threads)
foreach(case same_weights_on_nodes servers_and_federated resumes_without_the_file refusals baselines)
  gradwire_script_test(NAME e2e_tuning_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/tuning.py ${case})
endforeach()
# PyTorch would look for the installed backend in this folder's gradwire.py.
gradwire_script_test(NAME e2e_tuning_pytorch TIMEOUT 300 LABELS e2e long
  COMMAND env TORCH_DEVICE_BACKEND_AUTOLOAD=0 tests/python/with-torch -B tests/e2e/tuning_pytorch.py)
# It adds no code paths for a sanitizer.
set_property(TEST e2e_tuning_same_weights_on_nodes APPEND PROPERTY LABELS slow)
gradwire_script_test(NAME e2e_resnet LABELS integration TIMEOUT 600
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/resnet.py)

add_executable(faulty_node faulty_node.c ${PROJECT_SOURCE_DIR}/node/main.c)
target_compile_definitions(faulty_node PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(faulty_node PRIVATE node_doctor node_core gradwire_options)
target_link_options(faulty_node PRIVATE LINKER:--wrap=search_tile,--wrap=nn_multiply)
set_target_properties(faulty_node PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
foreach(case metrics ties duplicates far_from_the_origin files bad_values killed_node)
  gradwire_script_test(NAME e2e_nearest_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest.py ${case})
endforeach()
foreach(case shapes hard_data large_results any_cluster killed_coordinator faulty_node small_disk)
  gradwire_script_test(NAME e2e_nearest_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest.py ${case})
endforeach()
foreach(case answers text_and_options all_metrics large_groups resuming node_disks beyond_the_limit)
  gradwire_script_test(NAME e2e_repeats_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest_repeats.py ${case})
endforeach()
gradwire_label(long e2e_repeats_all_metrics e2e_repeats_large_groups e2e_repeats_resuming e2e_repeats_node_disks
  e2e_repeats_beyond_the_limit)
foreach(case short_rows hard_data long_rows failures)
  gradwire_script_test(NAME e2e_seeds_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest_seeds.py ${case})
endforeach()
gradwire_script_test(NAME e2e_nearest_tree_advice TIMEOUT 180 LABELS e2e integration
  COMMAND tests/python/with-torch -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest_repeats.py tree_advice)
foreach(case scikit_learn flat_faiss sentences)
  gradwire_script_test(NAME e2e_nearest_${case} TIMEOUT 300 LABELS e2e integration
    COMMAND tests/python/with-torch -B ${CMAKE_CURRENT_SOURCE_DIR}/nearest_libraries.py ${case})
endforeach()

# It is loaded before a sanitizer's runtime, so it must not be built with one.
add_library(imitated_share MODULE imitated_share.c)
target_compile_definitions(imitated_share PRIVATE _GNU_SOURCE)
target_compile_options(imitated_share PRIVATE -fno-sanitize=all)
target_link_options(imitated_share PRIVATE -fno-sanitize=all)
target_link_libraries(imitated_share PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(imitated_share PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
foreach(case damaged_products damaged_searches damaged_packed_tiles damaged_while_running read_errors mismatches)
  gradwire_script_test(NAME e2e_unfinished_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/unfinished_work.py ${case})
endforeach()
gradwire_script_test(NAME e2e_unfinished_disagreement TIMEOUT 180 LABELS e2e long
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/unfinished_work.py disagreement)
set(shares /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/shares.py)
gradwire_script_test(NAME e2e_shares_imitated TIMEOUT 180 LABELS e2e long COMMAND ${shares})
if(NOT GRADWIRE_SANITIZE)
  foreach(mount smb nfs)
    set(on_mount python3 ${CMAKE_CURRENT_SOURCE_DIR}/guest.py env TMPDIR=/mnt/${mount})
    gradwire_script_test(NAME e2e_shares_${mount} TIMEOUT 400 LABELS e2e integration COMMAND ${on_mount} ${shares})
    gradwire_script_test(NAME e2e_shares_${mount}_federated TIMEOUT 400 LABELS e2e integration
      COMMAND ${on_mount} GRADWIRE_PLAIN=1 # The sites' state is on the share, where no secret may be.
        /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/federated.py approval)
  endforeach()
  foreach(setting no_ipv6 strict_overcommit memory_high huge_pages hygon service new_owner)
    gradwire_script_test(NAME e2e_site_${setting} TIMEOUT 400 LABELS e2e integration
      COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/site_settings.py ${setting})
  endforeach()
endif()
set(permissions /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/permissions.py)
foreach(case during_a_run early_edits between_runs edits)
  gradwire_script_test(NAME e2e_permissions_${case} LABELS e2e COMMAND ${permissions} ${case})
endforeach()
gradwire_script_test(NAME e2e_permissions_during_a_long_run LABELS e2e long COMMAND ${permissions} during_a_long_run)

gradwire_script_test(NAME e2e_guides LABELS e2e netns slow long TIMEOUT 180
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/guides.py)
gradwire_use_stand_in(e2e_guides ONLY)
gradwire_script_test(NAME e2e_tutorial LABELS e2e netns slow long TIMEOUT 180
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/tutorial.py)

foreach(case keygen capture_holds_no_plaintext)
  gradwire_script_test(NAME e2e_${case} LABELS e2e TIMEOUT 120
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/encryption.py ${case})
endforeach()
gradwire_script_test(NAME e2e_warns_of_a_shared_key LABELS e2e
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/encryption.py warns_of_a_shared_key)
foreach(case invited_and_uninvited readable_log standalone resume federated launcher variables
    unwritable_home unusable_secret one_run_each restart_keeps_ticket unfinished_product own_nodes
    nowhere_for_a_ticket same_port_twice node_forgets_key)
  gradwire_script_test(NAME e2e_access_${case} LABELS e2e TIMEOUT 120
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/access.py ${case})
endforeach()

add_executable(hanging_disk_node hanging_disk_node.c ${PROJECT_SOURCE_DIR}/node/main.c)
target_compile_definitions(hanging_disk_node PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(hanging_disk_node PRIVATE node_doctor node_core gradwire_options)
target_link_options(hanging_disk_node PRIVATE LINKER:--wrap=file_copies_read)
set_target_properties(hanging_disk_node PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
foreach(case files caches cache_settings layouts hanging_file)
  gradwire_script_test(NAME e2e_local_operands_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/local_operands.py ${case})
endforeach()
foreach(case products between_nodes)
  gradwire_script_test(NAME e2e_packed_panels_${case} TIMEOUT 180 LABELS e2e long
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/packed_panels.py ${case})
endforeach()
gradwire_label(long e2e_local_operands_cache_settings e2e_local_operands_layouts e2e_local_operands_hanging_file)

gradwire_label("quick;node/" e2e_quickstart)
gradwire_label(quick e2e_json_lines e2e_usage e2e_launch_runs_once e2e_user_files_init_and_predict)
gradwire_label("quick;${matrix_folders}" e2e_matmul_any_nodes_same_bits e2e_matmul_b20_bad_files
  e2e_matmul_transposes e2e_matmul_precision e2e_matmul_search_outputs)
gradwire_label(portability e2e_photos_pixels e2e_photos_bad_files)

add_executable(assumed_cluster assumed_cluster.c $<TARGET_OBJECTS:coordinator>)
target_link_libraries(assumed_cluster PRIVATE coordinator_cmd gradwire_options)
target_link_options(assumed_cluster PRIVATE LINKER:--wrap=strategy_auto)
set_target_properties(assumed_cluster PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
foreach(case rare_data few_samples stored_rules divergence divergence_on_nodes explanation)
  gradwire_script_test(NAME e2e_auto_${case} TIMEOUT 180 LABELS e2e
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/auto_quality.py ${case})
endforeach()

# The gate has shorter tests of the same code.
gradwire_label(long e2e_augmented_images_are_one_curve e2e_auto_divergence e2e_auto_divergence_on_nodes
  e2e_auto_rare_data e2e_auto_switch_refusals e2e_auto_switch_without_checkpoint
  e2e_averaging_costs_fewer_bytes e2e_b03_resumed e2e_b03_stops_early e2e_b04_any_order e2e_b05_too_few_nodes
  e2e_b07_averaging e2e_b07_prime_samples e2e_b08_b17_unequal_shares e2e_b09_scale e2e_b10_evaluation
  e2e_b11_resume_other_n e2e_b15_dropout e2e_b19_bad_configs e2e_closing_changing_nodes
  e2e_closing_parts_add_up e2e_columns_codes_and_words e2e_columns_constants_and_ranges
  e2e_columns_dates_and_amounts e2e_columns_gaps_and_sentinels e2e_columns_guesses e2e_columns_on_nodes
  e2e_damaged e2e_evaluation e2e_exchange_codec_reductions e2e_exchange_large_samples e2e_exchange_ring
  e2e_exchange_shared_memory e2e_exit_6_is_resumed e2e_formats_are_one_curve e2e_frozen_node_comes_back
  e2e_handover_lost_before_a_snapshot e2e_handover_second_attempt e2e_joining_printed_command
  e2e_large_tables_rare_values e2e_large_tables_sorted_texts e2e_large_tables_too_many_codes
  e2e_launch_resumes e2e_local_operands_caches e2e_local_operands_files e2e_machine_old_coordinator
  e2e_mapped_arrays_same_results e2e_matmul_a_frozen_node e2e_matmul_a_late_node_helps
  e2e_matmul_against_numpy e2e_matmul_b22_output e2e_matmul_element_wise e2e_matmul_headers
  e2e_matmul_long_runs e2e_matmul_narrow_types e2e_matmul_no_node_left e2e_matmul_other_formats
  e2e_matmul_private_copies e2e_matmul_remounted e2e_matmul_search_options e2e_matmul_small_integers
  e2e_matmul_small_shapes e2e_matmul_stopped_early e2e_matmul_storage e2e_matmul_symmetric
  e2e_matmul_table_mistakes e2e_misread_tables_dates_and_units e2e_misread_tables_large_numbers
  e2e_misread_tables_markers e2e_misread_tables_spellings e2e_misread_tables_subtotals
  e2e_monitoring_bottlenecks e2e_monitoring_federated e2e_monitoring_metrics_and_drain e2e_nearest_bad_values
  e2e_nearest_duplicates e2e_nearest_far_from_the_origin e2e_nearest_files e2e_nearest_metrics
  e2e_nearest_ties e2e_no_node_left e2e_no_node_left_at_once e2e_packing_gradients e2e_packing_rounds
  e2e_permissions_between_runs e2e_permissions_early_edits e2e_permissions_edits e2e_photos_bad_files
  e2e_photos_cache e2e_photos_contrast e2e_photos_large_jpegs e2e_photos_layouts e2e_photos_progress
  e2e_photos_tables e2e_photos_vanishing_classes e2e_recorded e2e_recovery_all_nodes_lost
  e2e_recovery_from_nodes_early_stopping e2e_recovery_from_nodes_local e2e_renamed_directory
  e2e_repeats_answers e2e_repeats_text_and_options e2e_rerun_changed_inputs e2e_rerun_local_crash
  e2e_rerun_other_directory e2e_rerun_printed_options e2e_resume_refuses e2e_scheduling_slow_to_prepare
  e2e_scheduling_straggler e2e_scheduling_straggler_between_steps e2e_scheduling_use_all_nodes
  e2e_several_addresses e2e_staying_changed_data e2e_staying_taken_port e2e_storage_checkpoints_by_time
  e2e_storage_pauses_and_continues e2e_strategies_auto_keeps_the_accuracy e2e_strategies_defaults_of_workers
  e2e_strategies_refusals e2e_strategies_stale_gradients e2e_strategies_stop_resume_replay
  e2e_strategies_strategies_keep_the_accuracy e2e_strategies_worker_state_survives e2e_targets_one_curve
  e2e_user_files_columns_by_name e2e_user_files_dtypes e2e_user_files_images e2e_user_files_limits
  e2e_user_files_matmul e2e_user_files_nodes_and_resume e2e_user_files_preprocessing e2e_user_files_spellings
  e2e_user_files_state_dicts e2e_user_files_warnings)
if(NOT GRADWIRE_SANITIZE)
  gradwire_label(long e2e_machine_address_space e2e_machine_chosen_threads e2e_machine_predictions
    e2e_machine_training e2e_machine_without_ipv6)
endif()
