---
# Brings the cluster to the state of the inventory. With --check, it only lists the changes.
- name: Plan the changes
  ansible.builtin.import_playbook: plays/plan.yml

- name: List the changes
  hosts: nsq_members:nsq_nsqds:nsq_clients:nsq_admin
  gather_facts: false
  tasks:
    - name: Changes to the CA's directory
      ansible.builtin.debug:
        msg: "{{ plan.changes }}"
      when: plan.changes | length > 0
      changed_when: true
      delegate_to: localhost
      run_once: true  # noqa: run-once[task]

    - name: Changes to the hosts
      ansible.builtin.debug:
        msg: "{{ plan.hosts[inventory_hostname].changes }}"
      when: inventory_hostname in plan.hosts and plan.hosts[inventory_hostname].changes | length > 0
      changed_when: ansible_check_mode

    # An interrupted run does not reach the final warnings, and its repetition has none for the replaced files.
    - name: Warnings
      ansible.builtin.debug:
        msg: "{{ plan.hosts[inventory_hostname].warnings }}"
      when: inventory_hostname in plan.hosts and plan.hosts[inventory_hostname].warnings | length > 0

    - name: Warnings about the cluster
      ansible.builtin.import_tasks: plays/tasks/warnings.yml

- name: Apply the changes
  ansible.builtin.import_playbook: plays/apply.yml
