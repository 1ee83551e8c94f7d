# SPDX-License-Identifier: MIT
add_library(coordinator_bench STATIC bench.c fake_node.c problem.c)
target_link_libraries(coordinator_bench PUBLIC coordinator_core
  PRIVATE gradwire_options gradwire_test_options)
target_link_options(coordinator_bench INTERFACE LINKER:--wrap=rdt_conn_stats,--wrap=rdt_unreached_peers
  LINKER:--wrap=rdt_silence_ns)
foreach(module constants_service coord door failure inspection members saving)
  gradwire_test(NAME test_${module} SOURCES test_${module}.c LIBS coordinator_bench LABELS coordinator)
endforeach()
foreach(module best block_plan planner remedy shares strategy tasks)
  gradwire_test(NAME test_${module} SOURCES test_${module}.c LIBS coordinator_core LABELS coordinator)
endforeach()
set_source_files_properties(test_standalone.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_standalone SOURCES test_standalone.c LIBS coordinator_run LABELS coordinator)
set_source_files_properties(test_run.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_run SOURCES test_run.c LIBS coordinator_run LABELS coordinator)
set_source_files_properties(test_checkpoint.c disk_calls.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_checkpoint SOURCES test_checkpoint.c disk_calls.c LIBS coordinator_run
  LABELS coordinator)
target_link_options(test_checkpoint PRIVATE LINKER:--wrap=open,--wrap=write,--wrap=fsync
  LINKER:--wrap=rename,--wrap=linkat,--wrap=mkdir,--wrap=unlinkat,--wrap=rmdir)
set_source_files_properties(test_storage.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_storage SOURCES test_storage.c LIBS coordinator_store LABELS coordinator)
target_link_options(test_storage PRIVATE LINKER:--wrap=pwrite,--wrap=flock)
gradwire_test(NAME test_product SOURCES test_product.c yard.c LIBS coordinator_core node_core
  LABELS coordinator TIMEOUT 300)
gradwire_test(NAME test_product_members SOURCES test_product_members.c LIBS coordinator_core
  LABELS coordinator)
gradwire_test(NAME test_status SOURCES test_status.c LIBS coordinator_status LABELS coordinator)
gradwire_test(NAME test_launcher SOURCES test_launcher.c LIBS coordinator_run LABELS coordinator)
set_source_files_properties(test_records.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_records SOURCES test_records.c LIBS coordinator_run LABELS coordinator)
gradwire_test(NAME test_command SOURCES test_command.c LIBS coordinator_cmd LABELS coordinator)
