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
    - name: Skip a retired host, and the host that runs the playbook
      ansible.builtin.meta: end_host
      when: inventory_hostname not in plan.hosts or inventory_hostname == plan.control_host

    - name: Wait before the reboot
      ansible.builtin.import_tasks: plays/tasks/gate.yml

    - name: Reboot
      ansible.builtin.reboot:

    - name: Wait after the reboot
      ansible.builtin.import_tasks: plays/tasks/gate.yml

- name: Leave the host that runs the playbook to the operator
  hosts: nsq_members:nsq_nsqds
  gather_facts: false
  vars_files: [plays/vars.yml]
  tasks:
    - name: Skip the other hosts
      ansible.builtin.meta: end_host
      when: inventory_hostname != plan.control_host

    - name: Wait before the reboot
      ansible.builtin.import_tasks: plays/tasks/gate.yml

    - name: Ask for the reboot
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} was not rebooted, because it runs the playbook. You can reboot it now."
