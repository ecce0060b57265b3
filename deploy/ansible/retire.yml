---
# Retires the host in the variable nsqraft_retire. With nsqraft_lost=true, it does not contact that host.
- name: Inspect the cluster
  ansible.builtin.import_playbook: plays/plan.yml
  vars:
    plan_operation: check-retirement
    retiring: "{{ nsqraft_retire | default('') }}"

- name: Remove the host from the cluster
  ansible.builtin.import_playbook: plays/retire.yml

- name: Update the other hosts
  ansible.builtin.import_playbook: cluster.yml
