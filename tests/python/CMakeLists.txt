# SPDX-License-Identifier: MIT
#
# An interpreter built without a sanitizer cannot load libraries built with one.
if(GRADWIRE_SANITIZE)
  return()
endif()

set(with_package env PYTHONPATH=${PROJECT_SOURCE_DIR}/python PYTHONDONTWRITEBYTECODE=1)
foreach(part binary_frames eviction group host_memory init_arrays job_kind join keys launcher_ranks migrations model option_values phases project rdt rdt_readiness session version warnings
    predictions lazy_imports builtin_commands whole_models memory_file text_files ignore)
  gradwire_script_test(NAME python_${part} LABELS python e2e TIMEOUT 180
    COMMAND ${with_package} python3 tests/python/test_${part}.py)
endforeach()
gradwire_script_test(NAME python_rdt_endings LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_rdt_endings.py)
gradwire_script_test(NAME python_ctrl_c LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_ctrl_c.py CtrlC)
gradwire_script_test(NAME python_ctrl_c_members LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_ctrl_c.py Members)
gradwire_script_test(NAME python_sweeps_cores LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_sweeps.py Cores)
gradwire_script_test(NAME python_sweeps_endings LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_sweeps.py Endings)
gradwire_script_test(NAME python_mounted_keys LABELS python e2e netns TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_mounted_keys.py)
gradwire_script_test(NAME python_group_ranks LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py RunTest LauncherTest)
gradwire_script_test(NAME python_group_rank_faults LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py FaultTest)
gradwire_script_test(NAME python_group_saving LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py SavingTest)
gradwire_script_test(NAME python_numpy_elastic LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_numpy_elastic.py Alone Refusals Stored Members)
gradwire_script_test(NAME python_numpy_elastic_groups LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_numpy_elastic.py Rounds Endings)
gradwire_script_test(NAME python_numpy_example LABELS python e2e netns long TIMEOUT 600
  COMMAND ${with_package} python3 tests/python/test_numpy_example.py)
gradwire_script_test(NAME python_clean LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_clean.py)
gradwire_script_test(NAME python_zone_variable LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_zone_variable.py)
gradwire_script_test(NAME python_project_copy LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_project_copy.py LayoutTest VersionTest ResultTest CommandTest)
gradwire_script_test(NAME python_reach LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_reach.py)
gradwire_script_test(NAME python_pool LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_pool.py StoredTest StayTest)
gradwire_script_test(NAME python_pool_restarts LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_pool.py RestartTest)
gradwire_script_test(NAME python_pool_site_rules LABELS python TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_pool_sites.py
          AdviceTest AttendanceTest PathTest PortTest ReadinessTest)
gradwire_script_test(NAME python_pool_sites LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_pool_sites.py KeeperTest SecretTest WaitingTest)
gradwire_script_test(NAME python_builtin_jobs LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_builtin_jobs.py LocalTest QueueTest)
gradwire_script_test(NAME python_builtin_job_faults LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_builtin_jobs.py FaultTest)
gradwire_script_test(NAME python_job_hang_up LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_job_rules.py HostsTest.test_a_product_outlives_its_terminal)
gradwire_script_test(NAME python_job_rules_hosts LABELS python e2e long TIMEOUT 600
  COMMAND ${with_package} python3 tests/python/some_cases.py tests/python/test_job_rules.py HostsTest
    --except HostsTest.test_a_product_outlives_its_terminal)
gradwire_script_test(NAME python_job_rules_pool LABELS python e2e long TIMEOUT 600
  COMMAND ${with_package} python3 tests/python/test_job_rules.py PoolTest)
gradwire_script_test(NAME python_hosting_sim LABELS python
  COMMAND ${with_package} python3 tests/python/test_hosting_sim.py Seeds)
gradwire_script_test(NAME python_hosting_planted_faults LABELS python long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_hosting_sim.py PlantedFaults)
gradwire_script_test(NAME python_fuzz_join LABELS python fuzz COMMAND ${with_package} python3 tests/fuzz/fuzz_join.py)
gradwire_script_test(NAME python_fuzz_eval LABELS python fuzz COMMAND ${with_package} python3 tests/fuzz/fuzz_eval.py)
gradwire_script_test(NAME python_fuzz_export LABELS python fuzz COMMAND ${with_package} python3 tests/fuzz/fuzz_export.py)
gradwire_script_test(NAME python_private_names LABELS python checks COMMAND python3 tests/python/private_names.py)
gradwire_script_test(NAME python_builtin_devices LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py SameResults)
gradwire_script_test(NAME python_builtin_device_faults LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py Faults)
gradwire_script_test(NAME python_builtin_device_nodes LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py Nodes Automatic)
gradwire_script_test(NAME python_builtin_opencl LABELS python e2e integration TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py OpenCl)
gradwire_use_stand_in(python_builtin_devices)
gradwire_use_stand_in(python_builtin_device_faults python_builtin_device_nodes ONLY)
gradwire_label(long python_builtin_commands python_builtin_device_faults python_clean python_group_ranks
  python_ignore python_join python_launcher_ranks python_option_values python_pool python_predictions
  python_project python_project_copy python_reach python_session python_shares_imitated python_sweeps_cores
  python_sweeps_endings python_warnings)
gradwire_label("quick;lib/" python_group)
gradwire_label(quick python_phases python_hosting_sim python_fuzz_join python_fuzz_eval)

if(EXISTS "$ENV{GRADWIRE_PYTHON}" AND NOT CMAKE_CROSSCOMPILING)
  add_custom_command(OUTPUT standin.stamp DEPENDS standin.h standin.cpp standin_kernels.cpp standin.py
    COMMAND env GRADWIRE_BIN=${PROJECT_BINARY_DIR}/bin $ENV{GRADWIRE_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/standin.py
    COMMAND ${CMAKE_COMMAND} -E touch standin.stamp)
  add_custom_target(standin ALL DEPENDS standin.stamp)
endif()

set(with_torch ${with_package} tests/python/with-torch)

gradwire_script_test(NAME python_shares_imitated LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_shares.py Files Script)
foreach(mount smb nfs)
  gradwire_script_test(NAME python_shares_${mount} LABELS python integration TIMEOUT 400
    COMMAND ${with_package} python3 tests/e2e/guest.py env TMPDIR=/mnt/${mount}
      python3 tests/python/test_shares.py Files Script)
  # With PyTorch's build for GPUs, a process in the guest exceeds what the host can map.
  gradwire_script_test(NAME python_shares_${mount}_training LABELS python integration TIMEOUT 400
    COMMAND ${with_package} python3 tests/e2e/guest.py env TMPDIR=/mnt/${mount}
      build/conda/bin/python tests/python/test_shares.py Finetune Checkpoints)
endforeach()

# torch_test(NAME [FILE file] [ARGS a...] LABELS l...) registers test_NAME.py as python_NAME.
function(torch_test name)
  cmake_parse_arguments(PARSE_ARGV 1 T "" "FILE" "ARGS;LABELS")
  if(NOT T_FILE)
    set(T_FILE test_${name}.py)
  endif()
  gradwire_script_test(NAME python_${name} LABELS python ${T_LABELS} TIMEOUT 400
    COMMAND ${with_torch} tests/python/${T_FILE} ${T_ARGS})
endfunction()

# The gate runs test_NAME.py with these arguments, and the integration pass runs all of it.
function(partly_in_gate name)
  torch_test(${name}_short FILE test_${name}.py ARGS ${ARGN} LABELS pytorch imports_transformers)
  torch_test(${name} LABELS integration)
endfunction()

# together.py starts the tests that share an import in this order, so the longest come first.
torch_test(torch FILE backend.py LABELS pytorch imports_torch)
# It gives the hub's client the address of a mock, which that reads when it is imported.
torch_test(finetune_host_short FILE test_finetune_host.py ARGS Preparing LABELS pytorch imports_torch)
torch_test(estimator_devices FILE test_builtin_devices.py ARGS Estimators LABELS integration)
gradwire_use_stand_in(python_estimator_devices ONLY)
torch_test(on_card LABELS gpu integration)
torch_test(bench_gpu ARGS Cpu LABELS integration)
torch_test(bench_gpu_stand_in FILE test_bench_gpu.py ARGS StandIn LABELS integration)
gradwire_use_stand_in(python_bench_gpu_stand_in ONLY)
torch_test(checkpoint_formats LABELS pytorch imports_transformers)
torch_test(finetune_host LABELS integration versions imports_torch)
foreach(part home auto coordinator data device endings faulty guards guide lineage main_state merge
    fitness newcomer overlap pace state steps stored)
  torch_test(elastic_${part} LABELS pytorch imports_torch)
endforeach()
torch_test(elastic_recovery_short FILE test_elastic_recovery.py
  ARGS Recovery.test_a_resumed_run_takes_no_rounds_again LABELS pytorch imports_torch)
torch_test(elastic_recovery LABELS integration)
torch_test(plain_loop_short FILE test_plain_loop.py ARGS Quick LABELS pytorch imports_torch)
torch_test(plain_loop ARGS Many Trials TrialsInGroups WholeLosses LABELS integration versions imports_torch)
torch_test(numpy_elastic_libraries FILE test_numpy_elastic.py ARGS Libraries LABELS integration)
torch_test(elastic_workers LABELS integration versions)
torch_test(elastic_comparison LABELS integration)
foreach(name access elastic split_launch machine standin tensors records children)
  torch_test(${name} LABELS pytorch imports_torch)
endforeach()
torch_test(table_files_short FILE test_table_files.py ARGS -k every_format -k missing_library -k once LABELS pytorch)
torch_test(table_files LABELS integration)
torch_test(predicted_files LABELS pytorch)
torch_test(workbooks_short FILE test_workbooks.py ARGS Formats SparseSheets LABELS pytorch)
torch_test(workbooks LABELS integration)
torch_test(ctrl_c_torch LABELS integration)
torch_test(records_command_short FILE test_records_command.py ARGS Quick LABELS pytorch imports_torch)
torch_test(one_table_short FILE test_one_table.py ARGS Frames PickledIds Formats.test_ids_of_integers LABELS pytorch)
torch_test(sweep_engines_short FILE test_sweep_engines.py ARGS Quick LABELS pytorch)
torch_test(conformance FILE conformance.py ARGS --short LABELS pytorch imports_torch)

foreach(name finetune defaults run_kind finetune_progress finetune_sources)
  torch_test(${name} LABELS pytorch imports_transformers)
endforeach()
partly_in_gate(lm -k gradient_of_plain_peft -k never_rounds -k CpuKernels -k full_disk)
partly_in_gate(lm_families -k refused -k llama)
partly_in_gate(split_group -k after_kills -k newcomer_takes_layers -k step_at_once)
partly_in_gate(finetune_choice -k 8b_model -k run_resumes)
partly_in_gate(trainer Group.test_three_members_lose_the_main_one)
partly_in_gate(eval_answers Servers Fields)
partly_in_gate(finetune_tuning Parts Basics)
partly_in_gate(finetune_data HeldOut Input Caches Watching)
foreach(name lm_experts lm_hybrids finetune_result eval generation shipping)
  partly_in_gate(${name} Quick)
endforeach()

gradwire_label("versions;imports_transformers" python_trainer python_lm python_split_group python_finetune_choice)
foreach(name elastic_memory lm_fused lm_rows split split_files split_losses split_memory split_models)
  torch_test(${name} LABELS integration versions imports_transformers)
endforeach()
foreach(name check eval_training finetune_overlap neighbours_transformer one_table partitions records_command sweep_engines table_logs)
  torch_test(${name} LABELS integration)
endforeach()

# These need the installed package, so ctest only lists them.
torch_test(finetune_gpu LABELS installed finetune)
torch_test(installed FILE installed.py LABELS installed versions imports_transformers)
# The stages oldest and newest run more of the families than the gate does.
torch_test(lm_families_versions FILE test_lm_families.py ARGS -k Quantized -k _that_ -k qwen3_5 -k gemma4
  LABELS installed versions imports_transformers)
set_tests_properties(python_finetune_gpu python_installed python_lm_families_versions PROPERTIES DISABLED ON)

gradwire_script_test(NAME python_join_network LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/test_join_network.py)
gradwire_script_test(NAME python_pretrained_trainer LABELS python integration long TIMEOUT 900
  COMMAND ${with_torch} tests/python/pretrained_trainer.py)
gradwire_script_test(NAME python_join_4_bits LABELS python integration long e2e TIMEOUT 400
  COMMAND ${with_torch} tests/python/test_join_4_bits.py)
gradwire_script_test(NAME python_project_killed_host LABELS python integration long e2e TIMEOUT 400
  COMMAND ${with_torch} tests/python/test_project_copy.py KilledHostTest)
gradwire_script_test(NAME python_join_members LABELS python integration long e2e TIMEOUT 400
  COMMAND ${with_torch} tests/python/test_join_members.py)
gradwire_script_test(NAME python_pool_network LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/installed_pool.py)
gradwire_script_test(NAME python_join_ssh LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/test_join_ssh.py)
gradwire_script_test(NAME python_recipes LABELS python integration long TIMEOUT 400
  COMMAND ${with_torch} tests/python/recipes.py CommandTest RecipeTest.test_trainer RecipeTest.test_accelerate
    ElasticRecipeTest)
# One process, which imports pandas, scikit-learn and ONNX once.
gradwire_script_test(NAME python_data_science LABELS python integration TIMEOUT 400
  COMMAND ${with_torch} -m unittest tests/python/test_estimator_settings.py tests/python/test_frames.py
    tests/python/test_onnx.py tests/python/test_sklearn.py)
