# SPDX-License-Identifier: MIT
#
# Jobs with a device: the replica, the node, whole runs and searches.

foreach(module replica faults auto)
  gradwire_test(NAME test_device_${module} SOURCES test_device_${module}.c course.c ../train/problem.c
    LIBS train LABELS node)
  target_compile_definitions(test_device_${module} PRIVATE _GNU_SOURCE)
endforeach()
target_link_options(test_device_replica PRIVATE
  LINKER:--wrap=thread_clock_ns,--wrap=nn_executor_store,--wrap=nn_executor_train)
target_link_options(test_device_faults PRIVATE LINKER:--wrap=open)
target_link_options(test_device_auto PRIVATE
  LINKER:--wrap=thread_clock_ns,--wrap=leaves_advance,--wrap=opener_start,--wrap=nn_device_count
  LINKER:--wrap=nn_executor_gradient,--wrap=nn_executor_train,--wrap=nn_executor_prove)
gradwire_label(threads test_device_auto)
gradwire_program_test(NAME test_device_faults_all PROGRAM test_device_faults ARGS all LABELS node long
  TIMEOUT 300)
gradwire_program_test(NAME test_device_replica_opencl PROGRAM test_device_replica ARGS opencl
  LABELS node integration TIMEOUT 300)
gradwire_use_stand_in(test_device_replica)
gradwire_use_stand_in(test_device_faults test_device_faults_all test_device_auto ONLY)

gradwire_test(NAME test_device_sharing SOURCES test_device_sharing.c course.c ../train/problem.c
  LIBS coordinator_run blocks train LABELS coordinator threads)
target_compile_definitions(test_device_sharing PRIVATE _GNU_SOURCE)
target_link_options(test_device_sharing PRIVATE LINKER:--wrap=nn_lane_prove_products,--wrap=nn_screen_prove
  LINKER:--wrap=nn_executor_free)
gradwire_use_stand_in(test_device_sharing ONLY)

foreach(case sync strategies replays federation federated_regression benchmark evaluation divergence
             stop_and_resume status cluster lost_card full_card refusals opencl)
  gradwire_script_test(NAME e2e_device_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 ${CMAKE_CURRENT_SOURCE_DIR}/runs.py ${case})
  if(case MATCHES "lost_card|full_card|refusals")
    gradwire_use_stand_in(e2e_device_${case} ONLY)
  elseif(NOT case STREQUAL "opencl")
    gradwire_use_stand_in(e2e_device_${case})
  endif()
endforeach()
gradwire_label(integration e2e_device_cluster e2e_device_opencl)

foreach(case same_bytes opencl lost_card refusals resumed_without_the_card large_tiles rows_sent_once
             rows_that_do_not_stay small_node automatic cluster little_shared_memory)
  gradwire_script_test(NAME e2e_device_search_${case} TIMEOUT 180 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/searches.py ${case})
endforeach()
gradwire_use_stand_in(e2e_device_search_same_bytes e2e_device_search_cluster)
gradwire_use_stand_in(e2e_device_search_lost_card e2e_device_search_refusals
  e2e_device_search_resumed_without_the_card e2e_device_search_large_tiles e2e_device_search_small_node
  e2e_device_search_rows_sent_once e2e_device_search_rows_that_do_not_stay e2e_device_search_automatic
  e2e_device_search_little_shared_memory ONLY)
gradwire_label(integration e2e_device_search_opencl)
gradwire_label(long e2e_device_search_same_bytes e2e_device_search_cluster
  e2e_device_search_resumed_without_the_card e2e_device_search_large_tiles e2e_device_search_small_node
  e2e_device_search_rows_sent_once e2e_device_search_rows_that_do_not_stay e2e_device_search_automatic)

# Matrix products.
gradwire_test(NAME test_ordered_product SOURCES test_ordered_product.c LIBS blocks m
  LABELS coordinator threads)
target_compile_definitions(test_ordered_product PRIVATE _GNU_SOURCE)
gradwire_use_stand_in(test_ordered_product)
gradwire_program_test(NAME test_ordered_product_32_kib PROGRAM test_ordered_product
  ENVIRONMENT STAND_IN_BLOCK_SHARED_LEN=32704 LABELS coordinator long)
gradwire_use_stand_in(test_ordered_product_32_kib ONLY)
gradwire_program_test(NAME test_ordered_product_opencl PROGRAM test_ordered_product ARGS opencl
  LABELS coordinator integration TIMEOUT 300)

# An interpreter built without a sanitizer cannot load libraries built with one.
set(product_cases command resume failing_cards node_counts killed_node automatic opencl)
if(NOT GRADWIRE_SANITIZE)
  list(APPEND product_cases arrays own_tiles small_card little_memory local_counts later_calls
    exclusive_card service)
  gradwire_script_test(NAME e2e_device_product_tensors TIMEOUT 300 LABELS e2e integration
    COMMAND tests/python/with-torch -B tests/devices/products.py tensors)
  gradwire_use_stand_in(e2e_device_product_tensors)
endif()
foreach(case ${product_cases})
  set(test e2e_device_product_${case})
  gradwire_script_test(NAME ${test} TIMEOUT 300 LABELS e2e
    COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/products.py ${case})
  if(case MATCHES "failing_cards|small_card|little_memory|_counts|later_calls|exclusive_card")
    gradwire_use_stand_in(${test} ONLY)
  elseif(NOT case STREQUAL "opencl")
    gradwire_use_stand_in(${test})
  endif()
  if(NOT case STREQUAL "command")
    gradwire_label(integration ${test})
  endif()
endforeach()

# The gate has shorter tests of the same code.
gradwire_label(long e2e_device_full_card e2e_device_replays e2e_device_search_lost_card e2e_device_status
  e2e_device_stop_and_resume e2e_device_strategies)
