---
- name: Wait until all members vote and all nsqds are in sync
  ansible.builtin.command:
    argv: "{{ plan.nsqctl + ['cluster', 'wait', '--members=' ~ gate_members, '--nsqds=' ~ gate_nsqds, '--timeout=' ~ gate_timeout] }}"
  vars:
    ansible_become: false
  delegate_to: localhost
  run_once: true  # noqa: run-once[task]
  changed_when: false
