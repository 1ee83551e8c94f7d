# SPDX-License-Identifier: MIT
#
# The dashboard, /metrics and `report`, with real processes.
function(dashboard_test script case)
  gradwire_script_test(NAME dashboard_${case} TIMEOUT 300 LABELS dashboard e2e ${ARGN}
    COMMAND python3 -B tests/dashboard/${script}.py ${case})
endfunction()

dashboard_test(routes training threads long)
dashboard_test(routes serving quick)
dashboard_test(routes other_account)
dashboard_test(routes bad_options)
dashboard_test(routes reports quick)
dashboard_test(routes promtool integration)
dashboard_test(page browser integration)
