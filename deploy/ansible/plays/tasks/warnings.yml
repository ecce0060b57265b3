---
- name: Warnings about the cluster
  ansible.builtin.debug:
    msg: "{{ plan.warnings }}"
  when: plan.warnings | length > 0
  run_once: true  # noqa: run-once[task]
