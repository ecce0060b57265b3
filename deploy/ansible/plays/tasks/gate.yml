---
- name: Wait until all members vote and all nsqds are in sync
  nsqraft_wait:
    argv: "{{ plan.nsqctl + ['cluster', 'wait', '--members=' ~ gate_members, '--nsqds=' ~ gate_nsqds, '--timeout=' ~ gate_timeout] }}"
  run_once: true  # noqa: run-once[task]
