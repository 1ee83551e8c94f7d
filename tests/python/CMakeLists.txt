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
gradwire_script_test(NAME python_ctrl_c LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_ctrl_c.py CtrlC)
gradwire_script_test(NAME python_ctrl_c_members LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_ctrl_c.py Members)
gradwire_script_test(NAME python_sweeps_cores LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_sweeps.py Cores)
gradwire_script_test(NAME python_sweeps_endings LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_sweeps.py Endings)
gradwire_script_test(NAME python_mounted_keys LABELS python e2e netns TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_mounted_keys.py)
gradwire_script_test(NAME python_group_ranks LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py RunTest LauncherTest)
gradwire_script_test(NAME python_group_rank_faults LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py FaultTest)
gradwire_script_test(NAME python_group_saving LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_group_ranks.py SavingTest)
gradwire_script_test(NAME python_numpy_elastic LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_numpy_elastic.py Alone Refusals Stored Members)
gradwire_script_test(NAME python_same_function LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_same_function.py Resuming Results)
gradwire_script_test(NAME python_same_function_groups LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_same_function.py Joining)
gradwire_script_test(NAME python_numpy_elastic_groups LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_numpy_elastic.py Rounds Endings)
gradwire_script_test(NAME python_numpy_example LABELS python e2e netns long TIMEOUT 600
  COMMAND ${with_package} python3 tests/python/test_numpy_example.py)
gradwire_script_test(NAME python_clean LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_clean.py)
gradwire_script_test(NAME python_zone_variable LABELS python e2e TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_zone_variable.py)
gradwire_script_test(NAME python_project_copy LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_project_copy.py LayoutTest VersionTest ResultTest CommandTest)
gradwire_script_test(NAME python_reach LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_reach.py)
gradwire_script_test(NAME python_pool LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_pool.py StoredTest StayTest)
gradwire_script_test(NAME python_pool_restarts LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_pool.py RestartTest)
gradwire_script_test(NAME python_pool_site_rules LABELS python long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_pool_sites.py
          AdviceTest AttendanceTest PathTest PortTest ReadinessTest)
gradwire_script_test(NAME python_pool_sites LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_pool_sites.py KeeperTest SecretTest WaitingTest)
gradwire_script_test(NAME python_builtin_jobs LABELS python e2e long TIMEOUT 180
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
gradwire_script_test(NAME python_builtin_devices LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py SameResults)
gradwire_script_test(NAME python_builtin_device_faults LABELS python e2e long TIMEOUT 180
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py Faults)
gradwire_script_test(NAME python_builtin_device_nodes LABELS python e2e long TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py Nodes Automatic)
gradwire_script_test(NAME python_builtin_opencl LABELS python e2e integration TIMEOUT 400
  COMMAND ${with_package} python3 tests/python/test_builtin_devices.py OpenCl)
gradwire_use_stand_in(python_builtin_devices)
gradwire_use_stand_in(python_builtin_device_faults python_builtin_device_nodes ONLY)
gradwire_label(long python_binary_frames python_builtin_commands python_ignore python_init_arrays python_join
  python_launcher_ranks python_memory_file python_model python_option_values python_predictions python_project
  python_rdt_readiness python_session python_warnings)
gradwire_label("quick;lib/" python_group)
gradwire_label(quick python_phases python_hosting_sim python_fuzz_join python_fuzz_eval)

set(with_torch ${with_package} tests/python/with-torch)

gradwire_script_test(NAME python_shares_imitated LABELS python e2e long TIMEOUT 180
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

# divided_test(NAME [FILE file] [SHORT selection... SHORT_LABELS l...] [PARTS n] LABELS l...) divides the
# cases of test_NAME.py.  python_NAME_short has those that SHORT selects, in unittest's notation.  The
# others are in python_NAME, or in python_NAME_1 and so on if they could take over ten minutes.
function(divided_test name)
  cmake_parse_arguments(PARSE_ARGV 1 T "" "FILE;PARTS" "SHORT;SHORT_LABELS;LABELS")
  if(NOT T_FILE)
    set(T_FILE test_${name}.py)
  endif()
  set(others tests/python/${T_FILE})
  if(T_SHORT)
    torch_test(${name}_short FILE ${T_FILE} ARGS ${T_SHORT} LABELS ${T_SHORT_LABELS})
    list(APPEND others --except ${T_SHORT})
  endif()
  if(NOT T_PARTS)
    torch_test(${name} FILE some_cases.py ARGS ${others} LABELS ${T_LABELS})
    return()
  endif()
  foreach(part RANGE 1 ${T_PARTS})
    torch_test(${name}_${part} FILE some_cases.py ARGS --part ${part}/${T_PARTS} ${others} LABELS ${T_LABELS})
  endforeach()
endfunction()

set(gate_torch pytorch imports_torch)
set(gate_transformers pytorch imports_transformers)
set(later_torch integration versions imports_torch)
set(later_transformers integration versions imports_transformers)

# ---------- wholly or partly in the gate ----------

# together.py starts the tests that share an import in this order, so the longest come first.
divided_test(plain_loop SHORT Quick SHORT_LABELS ${gate_torch} PARTS 4 LABELS ${later_torch})
divided_test(trial SHORT Logic Bodies SHORT_LABELS ${gate_torch} LABELS ${later_torch})
torch_test(access LABELS ${gate_torch})
divided_test(elastic SHORT -k through_a_kill_and_a_join -k same_command_resumes -k matches_a_plain_loop
  SHORT_LABELS ${gate_torch} LABELS ${later_torch})
divided_test(torch FILE backend.py SHORT -k BackendTest SHORT_LABELS ${gate_torch} LABELS ${later_torch})
divided_test(elastic_stored SHORT Form SHORT_LABELS ${gate_torch} LABELS ${later_torch})
foreach(name elastic_guide elastic_fitness tensors)
  torch_test(${name} LABELS ${gate_torch})
endforeach()

divided_test(lm SHORT -k gradient_of_plain_peft -k CpuKernels SHORT_LABELS ${gate_transformers}
  PARTS 2 LABELS ${later_transformers})
divided_test(trainer SHORT Group.test_three_members_lose_the_main_one SHORT_LABELS ${gate_transformers}
  PARTS 5 LABELS ${later_transformers})
divided_test(split_group SHORT -k after_kills SHORT_LABELS ${gate_transformers} PARTS 2 LABELS ${later_transformers})
divided_test(finetune SHORT Answers Data Fields Results Sources SHORT_LABELS ${gate_transformers}
  LABELS ${later_transformers})
divided_test(finetune_data SHORT HeldOut Input Caches Watching SHORT_LABELS ${gate_transformers} LABELS integration)
foreach(name checkpoint_formats finetune_progress)
  torch_test(${name} LABELS ${gate_transformers})
endforeach()
divided_test(workbooks SHORT Formats SparseSheets SHORT_LABELS pytorch LABELS integration)

# ---------- only in the full suite ----------

foreach(part home auto coordinator data device endings faulty guards lineage main_state merge
    newcomer overlap pace state steps)
  torch_test(elastic_${part} LABELS ${later_torch})
endforeach()
foreach(name split_launch machine standin records children)
  torch_test(${name} LABELS ${later_torch})
endforeach()
# It gives the hub's client the address of a mock, which that reads when it is imported.
torch_test(finetune_host LABELS ${later_torch})
torch_test(conformance FILE conformance.py ARGS --short LABELS ${later_torch})
divided_test(elastic_recovery SHORT Recovery.test_a_resumed_run_takes_no_rounds_again SHORT_LABELS ${later_torch}
  LABELS integration)
divided_test(records_command SHORT Quick SHORT_LABELS ${later_torch} LABELS integration)

foreach(name defaults run_kind finetune_sources finetune_choice elastic_memory lm_fused lm_rows split_files
    split_losses split_memory)
  torch_test(${name} LABELS ${later_transformers})
endforeach()
foreach(name split split_models)
  divided_test(${name} PARTS 2 LABELS ${later_transformers})
endforeach()
# The stages oldest and newest run only the short parts of these.
divided_test(lm_families SHORT -k refused -k llama -k Quantized -k _that_ -k qwen3_5 -k gemma4
  SHORT_LABELS ${later_transformers} PARTS 2 LABELS integration)
divided_test(eval_answers SHORT Servers Fields SHORT_LABELS ${later_transformers} LABELS integration)
divided_test(finetune_tuning SHORT Parts Basics SHORT_LABELS ${later_transformers} LABELS integration)
foreach(name lm_experts lm_hybrids)
  divided_test(${name} SHORT Quick SHORT_LABELS ${later_transformers} PARTS 2 LABELS integration)
endforeach()
foreach(name finetune_result eval generation shipping)
  divided_test(${name} SHORT Quick SHORT_LABELS ${later_transformers} LABELS integration)
endforeach()

foreach(name check ctrl_c_torch elastic_comparison elastic_workers eval_training evaluation
    finetune_overlap neighbours_transformer one_table partitions predicted_files same_function_torch sweep_engines
    table_files table_logs)
  torch_test(${name} LABELS integration)
endforeach()
torch_test(numpy_elastic_libraries FILE test_numpy_elastic.py ARGS Libraries LABELS integration)
torch_test(on_card LABELS gpu integration)
torch_test(bench_calls LABELS integration netns)
torch_test(bench_gpu ARGS Cpu LABELS integration)
torch_test(bench_gpu_stand_in FILE test_bench_gpu.py ARGS StandIn LABELS integration)
torch_test(estimator_devices FILE test_builtin_devices.py ARGS Estimators LABELS integration)
gradwire_use_stand_in(python_bench_gpu_stand_in python_estimator_devices ONLY)

# ---------- with the installed package, so that ctest only lists them ----------

divided_test(finetune_gpu SHORT -k joiner_finishes_under_elastic SHORT_LABELS installed finetune versions
  LABELS installed integration versions)
torch_test(installed FILE installed.py LABELS installed versions imports_transformers)
set_tests_properties(python_finetune_gpu_short python_finetune_gpu python_installed PROPERTIES DISABLED ON)

gradwire_script_test(NAME python_join_network LABELS python integration long e2e TIMEOUT 600
  COMMAND ${with_torch} tests/python/test_join_network.py)
foreach(part 1 2)
  gradwire_script_test(NAME python_pretrained_trainer_${part} LABELS python integration long TIMEOUT 900
    COMMAND ${with_torch} tests/python/some_cases.py --part ${part}/2 tests/python/pretrained_trainer.py)
endforeach()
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
