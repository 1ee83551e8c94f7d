# SPDX-License-Identifier: MIT
foreach(module worker job joining trainer executor constants)
  gradwire_test(NAME test_${module}
    SOURCES test_${module}.c bench.c ${PROJECT_SOURCE_DIR}/tests/coordinator/problem.c
    LIBS node_core LABELS node threads TIMEOUT 300)
endforeach()
gradwire_test(NAME test_matrix SOURCES test_matrix.c LIBS node_core LABELS node threads TIMEOUT 120)
target_link_options(test_matrix PRIVATE LINKER:--wrap=nn_inference_open,--wrap=nn_inference_bytes)
gradwire_test(NAME test_matrix_engine SOURCES test_matrix_engine.c LIBS node_core m LABELS node threads TIMEOUT 120)
target_link_options(test_matrix_engine PRIVATE LINKER:--wrap=thread_pool_run)
set_source_files_properties(test_operand_disk.c PROPERTIES COMPILE_DEFINITIONS _GNU_SOURCE)
gradwire_test(NAME test_operand_disk SOURCES test_operand_disk.c LIBS node_core LABELS node)
gradwire_test(NAME test_data SOURCES test_data.c LIBS node_core LABELS node)
gradwire_test(NAME test_doctor SOURCES test_doctor.c LIBS node_doctor LABELS node)
gradwire_test(NAME test_peering SOURCES test_peering.c LIBS node_core LABELS node)
gradwire_test(NAME test_supply SOURCES test_supply.c LIBS coordinator_core node_core LABELS node)
gradwire_label("${matrix_folders}" test_matrix test_matrix_engine test_supply)
