# SPDX-License-Identifier: MIT
#
# An interpreter built without a sanitizer cannot load libraries built with one.
if(GRADWIRE_SANITIZE)
  return()
endif()

set(with_package env PYTHONPATH=${PROJECT_SOURCE_DIR}/python PYTHONDONTWRITEBYTECODE=1)
foreach(part eviction group job_kind join keys launcher_ranks model phases project rdt session)
  gradwire_script_test(NAME python_${part} LABELS python e2e TIMEOUT 180
    COMMAND ${with_package} python3 tests/python/test_${part}.py)
endforeach()
gradwire_script_test(NAME python_clean LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_clean.py)
gradwire_script_test(NAME python_project_copy LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_project_copy.py LayoutTest VersionTest ResultTest CommandTest)
gradwire_script_test(NAME python_reach LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_reach.py)
gradwire_script_test(NAME python_pool LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_pool.py StoredTest StayTest)
gradwire_script_test(NAME python_pool_restarts LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_pool.py RestartTest)
gradwire_script_test(NAME python_hosting_sim LABELS python
  COMMAND ${with_package} python3 tests/python/test_hosting_sim.py Seeds)
gradwire_script_test(NAME python_hosting_planted_faults LABELS python long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_hosting_sim.py PlantedFaults)
gradwire_script_test(NAME python_fuzz_join LABELS python fuzz COMMAND ${with_package} python3 tests/fuzz/fuzz_join.py)
gradwire_script_test(NAME python_fuzz_eval LABELS python fuzz COMMAND ${with_package} python3 tests/fuzz/fuzz_eval.py)
gradwire_script_test(NAME python_private_names LABELS python checks COMMAND python3 tests/python/private_names.py)

if(EXISTS "$ENV{GRADWIRE_PYTHON}" AND NOT CMAKE_CROSSCOMPILING)
  add_custom_command(OUTPUT standin.stamp DEPENDS standin.h standin.cpp standin_kernels.cpp standin.py
    COMMAND env GRADWIRE_BIN=${PROJECT_BINARY_DIR}/bin $ENV{GRADWIRE_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/standin.py
    COMMAND ${CMAKE_COMMAND} -E touch standin.stamp)
  add_custom_target(standin ALL DEPENDS standin.stamp)
endif()

# A test with the label "pytorch" must be in ./pytorch-tests too, through which .ci/run runs them.
set(with_torch ${with_package} tests/python/with-torch)
gradwire_script_test(NAME python_torch LABELS python pytorch integration TIMEOUT 400
  COMMAND ${with_torch} tests/python/backend.py)
# test_elastic_NAME.py becomes python_elastic_NAME.
file(GLOB files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} test_elastic*.py test_finetune*.py test_split*.py
  test_eval*.py test_generation.py test_run_kind.py
  test_trainer*.py test_lm*.py test_check*.py test_defaults*.py test_machine*.py test_standin*.py test_shipping.py)
list(REMOVE_ITEM files test_finetune_gpu.py) # it needs the installed package: tools/test finetune
foreach(file IN LISTS files)
  string(REGEX REPLACE "^test_(.*)\\.py$" "python_\\1" name ${file})
  gradwire_script_test(NAME ${name} LABELS python pytorch integration TIMEOUT 400
    COMMAND ${with_torch} tests/python/${file})
endforeach()
gradwire_script_test(NAME python_join_network LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/test_join_network.py)
gradwire_script_test(NAME python_pretrained_trainer LABELS python integration long TIMEOUT 900
  COMMAND ${with_torch} tests/python/pretrained_trainer.py)
gradwire_script_test(NAME python_join_4_bits LABELS python integration long e2e TIMEOUT 400
  COMMAND ${with_torch} tests/python/test_join_4_bits.py)
gradwire_script_test(NAME python_project_killed_host LABELS python integration long e2e TIMEOUT 400
  COMMAND ${with_torch} tests/python/test_project_copy.py KilledHostTest)
gradwire_script_test(NAME python_join_ssh LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/test_join_ssh.py)
gradwire_script_test(NAME python_conformance LABELS python pytorch integration TIMEOUT 400
  COMMAND ${with_torch} tests/python/conformance.py --short)
gradwire_script_test(NAME python_recipes LABELS python integration long TIMEOUT 400
  COMMAND ${with_torch} tests/python/recipes.py CommandTest RecipeTest.test_trainer RecipeTest.test_accelerate
    ElasticRecipeTest)
# One process, which imports pandas, scikit-learn and ONNX once.
gradwire_script_test(NAME python_data_science LABELS python integration TIMEOUT 400
  COMMAND ${with_torch} -m unittest tests/python/test_frames.py tests/python/test_onnx.py tests/python/test_sklearn.py)
