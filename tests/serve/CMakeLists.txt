# SPDX-License-Identifier: MIT
#
# `serve` with real processes.
function(serve_test script case)
  gradwire_script_test(NAME serve_${case} TIMEOUT 300 LABELS serve e2e ${ARGN}
    COMMAND python3 -B tests/serve/${script}.py ${case})
endfunction()

# These need the libraries of the project's Python environment.
function(serve_library_test script case)
  gradwire_script_test(NAME serve_${case} TIMEOUT 300 LABELS serve e2e integration
    COMMAND env PYTHONPATH=${PROJECT_SOURCE_DIR}/python
      tests/python/with-torch -B tests/serve/${script}.py ${case})
endfunction()

add_executable(serve_client client.c)
target_link_libraries(serve_client PRIVATE gradwire gradwire_options Threads::Threads)
set_target_properties(serve_client PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin-tests)
target_compile_definitions(serve_client PRIVATE _GNU_SOURCE)
add_dependencies(tests_with_threads serve_client)

# Debian's Pillow belongs to /usr/bin/python3.
gradwire_script_test(NAME serve_files TIMEOUT 300 LABELS serve e2e long
  COMMAND /usr/bin/python3 -B tests/serve/files.py files)
serve_test(clients c_client threads)
serve_test(operating status_drain_stop threads)
serve_test(inference failures_and_reloads threads)
serve_test(inference shared_layers threads)
foreach(case bad_clients socket_rules)
  serve_test(clients ${case})
endforeach()
foreach(case images tables bad_requests access queue_and_drain switched_during_load)
  serve_test(inference ${case})
endforeach()

# An interpreter built without a sanitizer cannot load libraries built with one.
if(NOT GRADWIRE_SANITIZE)
  foreach(case like_numpy small_integers caching operators nodes_come_and_go numpy_network)
    serve_test(matrices ${case})
  endforeach()
  gradwire_label(quick serve_like_numpy serve_operators)
  foreach(case memmap_layouts memmaps_that_change memmaps_stay_on_disk memmaps_in_long_runs
      memmaps_that_shrink panels_for_nodes_in_long_runs nodes_read_in_long_runs)
    serve_test(memmaps ${case})
  endforeach()
  serve_test(node_disks service_reads_node_files integration)
  serve_test(node_disks service_distrusts_node_files)
  serve_test(node_disks service_fills_node_caches)
  serve_test(bands bands)
  serve_test(cancelling cancelled_futures long)
  serve_test(cancelling interrupted_clients integration)
  serve_test(cancelling interrupted_command integration)
  serve_test(address_space operands_under_ulimit)
  serve_test(matrix_budget matrices_share_the_budget)
  serve_test(matrix_budget local_nodes_leave_memory_for_matrices)
  serve_test(forks forked_workers)
  foreach(case thin_shapes_with_each_kernel bits_of_the_command few_rows best_of_few_rows no_copy_and_no_process
      other_blas_is_left_alone threads_and_forks small_stack ctrl_c whole_models numpy_functions_and_restarts
      fork_during_the_first_use bad_values_among_few_rows bad_values_for_few_queries refused_search_keeps_out
      entries_of_any_layout)
    serve_test(in_process ${case})
  endforeach()
  serve_test(device_searches searches_on_a_device long)
  gradwire_use_stand_in(serve_searches_on_a_device)
  serve_test(device_searches searches_without_their_device)
  gradwire_use_stand_in(serve_searches_without_their_device ONLY)
  foreach(case later_address_limits models_share_a_later_cgroup_limit later_signal_handlers)
    serve_test(process_memory ${case})
  endforeach()
  serve_test(process_memory limit_on_files long)
  foreach(case calls dies forks signals progress)
    serve_test(own_service own_service_${case})
  endforeach()
  serve_test(own_service own_service_in_a_pool long)
  serve_test(own_service progress_in_a_terminal integration)
  gradwire_script_test(NAME serve_progress_in_jupyter TIMEOUT 300 LABELS serve e2e integration
    COMMAND /usr/bin/python3 -B tests/serve/own_service.py progress_in_jupyter)
  foreach(case random_broadcasts broadcasts_are_not_copied stored_types few_values symmetric_products)
    serve_test(layouts ${case})
  endforeach()
  serve_test(nearest nearest_top)
  serve_test(nearest nearest_repeats)
  serve_test(nearest nearest_cached_corpus)
  serve_test(nearest nearest_hang_up)
  serve_test(nearest nearest_like_the_command)
  serve_library_test(nearest nearest_within)
  serve_library_test(labels like_pandas)
  serve_library_test(labels like_xarray)
  serve_library_test(labels column_types)
  serve_library_test(solvers scipy_solvers)
  serve_library_test(solvers solvers_on_eight_nodes)
  serve_test(inference tritonclient integration)
endif()

# The gate has shorter tests of the same code.
gradwire_label(long serve_c_client serve_failures_and_reloads serve_images serve_queue_and_drain
  serve_shared_layers serve_status_drain_stop serve_switched_during_load)
if(NOT GRADWIRE_SANITIZE)
  gradwire_label(long serve_bad_values_among_few_rows serve_bad_values_for_few_queries
    serve_bands serve_best_of_few_rows
    serve_bits_of_the_command serve_broadcasts_are_not_copied serve_caching serve_ctrl_c serve_few_rows
    serve_few_values serve_forked_workers serve_later_address_limits serve_later_signal_handlers
    serve_local_nodes_leave_memory_for_matrices serve_matrices_share_the_budget serve_memmap_layouts
    serve_memmaps_in_long_runs serve_memmaps_stay_on_disk serve_memmaps_that_change serve_memmaps_that_shrink
    serve_models_share_a_later_cgroup_limit serve_nearest_cached_corpus serve_nearest_like_the_command
    serve_nearest_repeats serve_no_copy_and_no_process serve_nodes_read_in_long_runs
    serve_numpy_functions_and_restarts serve_numpy_network serve_operands_under_ulimit
    serve_other_blas_is_left_alone serve_own_service_calls serve_own_service_dies serve_own_service_forks
    serve_own_service_progress serve_own_service_signals serve_panels_for_nodes_in_long_runs
    serve_random_broadcasts serve_searches_without_their_device serve_service_distrusts_node_files
    serve_service_fills_node_caches serve_small_integers serve_small_stack serve_stored_types
    serve_symmetric_products serve_thin_shapes_with_each_kernel serve_threads_and_forks serve_whole_models)
endif()
