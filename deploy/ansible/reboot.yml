---
# Reboots the members and nsqds, one host at a time. Select hosts with --limit.
- name: Inspect the cluster
  ansible.builtin.import_playbook: plays/plan.yml
  vars:
    plan_operation: describe

- name: Reboot the hosts
  hosts: nsq_members:nsq_nsqds
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars_files: [plays/vars.yml]
  tasks:
    - name: Skip a retired host
      ansible.builtin.meta: end_host
      when: inventory_hostname not in plan.hosts

    - name: Wait before the reboot
      ansible.builtin.import_tasks: plays/tasks/gate.yml

    - name: Reboot
      ansible.builtin.reboot:

    - name: Wait after the reboot
      ansible.builtin.import_tasks: plays/tasks/gate.yml
