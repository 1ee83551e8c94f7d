# SPDX-License-Identifier: MIT
if(NOT TARGET linkemu)
  return()
endif()
gradwire_test(NAME test_train SOURCES test_train.c ${PROJECT_SOURCE_DIR}/tools/netem/train.c
  LABELS netem)
gradwire_test(NAME test_medium SOURCES test_medium.c ${PROJECT_SOURCE_DIR}/tools/netem/medium.c
  ${PROJECT_SOURCE_DIR}/tools/netem/settings.c ${PROJECT_SOURCE_DIR}/tools/netem/history.c
  LIBS rdt::rdt LABELS netem)
target_compile_definitions(test_medium PRIVATE _GNU_SOURCE)
gradwire_test(NAME test_net_record SOURCES test_record.c LIBS netem_record rdt::rdt m LABELS netem)
gradwire_script_test(NAME netem_trace_tables LABELS netem long
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/trace_tables.py)
gradwire_script_test(NAME netem_stations LABELS netns long TIMEOUT 120
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/stations.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME netem_zones LABELS netns long TIMEOUT 120
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/shared_links.py ${PROJECT_BINARY_DIR}
  paths_and_changes)
gradwire_script_test(NAME netem_zone_options LABELS netns slow long TIMEOUT 120
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/shared_links.py ${PROJECT_BINARY_DIR}
  counters_and_plot refusals)
gradwire_script_test(NAME netem_seed_rules LABELS netns TIMEOUT 120
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/seeds.py ${PROJECT_BINARY_DIR}
  downlinks_inherit_the_seed random_links_select_our_engine)
gradwire_script_test(NAME netem_seeds LABELS netns slow long TIMEOUT 120
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/seeds.py ${PROJECT_BINARY_DIR}
  runs_differ_and_repeat changed_links_keep_the_seed)
gradwire_script_test(NAME linkemu LABELS netns TIMEOUT 120
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/linkemu.py ${PROJECT_BINARY_DIR})
foreach(case up_exec_down loss_counts set_links fractions_warn training product t05_narrow_path)
  gradwire_script_test(NAME netem_${case} LABELS netns TIMEOUT 120
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/networks.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
# It measures real delays.
gradwire_script_test(NAME netem_links_are_as_asked LABELS netns slow serial TIMEOUT 120
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/networks.py ${PROJECT_BINARY_DIR} links_are_as_asked)
# Mostly about the scripts, so once is enough.
foreach(case two_at_once readme speed crash holder_frozen damaged_note not_ours run_to_the_end
             run_interrupted run_killed bad_usage without_rights without_programs profiles_parse marks_need_our_engine
             kernel_topology set_command study study_with_standby study_of_different_weights)
  gradwire_script_test(NAME netem_${case} LABELS netns slow TIMEOUT 120
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/networks.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
foreach(case run_shows_output run_in_a_terminal daemons_end mtu_drops study_continues)
  gradwire_script_test(NAME netem_${case} LABELS netns slow TIMEOUT 120
    COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/networks.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
gradwire_label(long netem_mtu_drops netem_holder_frozen netem_damaged_note netem_speed
  netem_study_with_standby netem_study_continues)
foreach(case late record_and_replay compare_with_model)
  gradwire_script_test(NAME netem_${case} LABELS netns slow serial TIMEOUT 120
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/varying.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
foreach(case traces refusals plots record_interrupted record_unanswered)
  gradwire_script_test(NAME netem_${case} LABELS netns slow long TIMEOUT 120
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/varying.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
foreach(case captures capture_repairs capture_over_tcp capture_failures)
  gradwire_script_test(NAME netem_${case} LABELS netns slow long TIMEOUT 120
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/captures.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
foreach(case study_of_commands study_of_commands_continues)
  gradwire_script_test(NAME netem_${case} LABELS netns slow long TIMEOUT 120
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/command_study.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
foreach(case study_refusals study_compares study_keeps_finished_runs
             study_reports_commands_that_it_ended study_prefers_the_engine_with_a_seed
             study_of_an_earlier_release_continues study_is_extended study_keeps_its_engine
             study_without_a_record_is_extended study_has_every_metric)
  gradwire_script_test(NAME netem_${case} LABELS netns slow long TIMEOUT 120
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/command_study.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
gradwire_script_test(NAME netem_study_output LABELS netem slow
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/study_output.py)
foreach(link pause lte starlink wifi-busy)
  gradwire_script_test(NAME netem_jobs_on_${link} LABELS netns slow long TIMEOUT 300
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/real_links.py ${PROJECT_BINARY_DIR} ${link})
endforeach()
foreach(case programs moves)
  gradwire_script_test(NAME netem_tunnel_${case} LABELS netns integration TIMEOUT 300
    COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/tunnel_programs.py ${PROJECT_BINARY_DIR} ${case})
endforeach()
gradwire_script_test(NAME netem_training_in_two_zones LABELS netns slow long TIMEOUT 300
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/two_zones.py ${PROJECT_BINARY_DIR})
gradwire_script_test(NAME netem_judgement LABELS netem slow
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/judgement.py)
gradwire_script_test(NAME netem_real_kernel LABELS integration TIMEOUT 600
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/real_kernel.py ${PROJECT_BINARY_DIR})

# The gate has shorter tests of the same code.
gradwire_label(long netem_bad_usage netem_crash netem_daemons_end netem_fractions_warn netem_kernel_topology
  netem_loss_counts netem_marks_need_our_engine netem_not_ours netem_product netem_run_in_a_terminal
  netem_run_interrupted netem_run_killed netem_run_shows_output netem_run_to_the_end netem_set_command
  netem_set_links netem_study netem_study_of_different_weights netem_t05_narrow_path netem_two_at_once
  netem_up_exec_down netem_without_programs netem_without_rights)
