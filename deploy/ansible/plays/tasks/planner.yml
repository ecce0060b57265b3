---
# Runs the planner's "operation" once, on the control host. The plan has paths, and no secrets.
- name: Check the request and prepare the files
  ansible.builtin.command:
    argv: ["{{ ansible_playbook_python }}", -B, "{{ playbook_dir }}/../planner"]
    stdin: "{{ request | to_json }}"
  vars:
    ansible_become: false
    request:
      operation: "{{ operation }}"
      retiring: "{{ retiring | default('') }}"
      check: "{{ ansible_check_mode }}"
      directory: "{{ cluster_directory }}"
      scratch: "{{ lookup('nsqraft_scratch') }}"
      # localhost has the variables of the group all, whether or not the inventory lists it.
      common:
        nsqd: "{{ [hostvars.localhost.nsqraft_nsqd | default({})] | select('mapping') | map('list') | flatten }}"
        nsqlookupd: "{{ [hostvars.localhost.nsqraft_nsqlookupd | default({})] | select('mapping') | map('list') | flatten }}"
        nsqadmin: "{{ [hostvars.localhost.nsqraft_nsqadmin | default({})] | select('mapping') | map('list') | flatten }}"
      groups: "{{ groups }}"
      hosts: "{{ ansible_play_hosts_all | map('extract', hostvars, 'host_input') | list }}"
  register: planner
  delegate_to: localhost
  run_once: true  # noqa: run-once[task]
  check_mode: false
  changed_when: false
  failed_when: false
  no_log: true

- name: Stop if the planner refuses
  ansible.builtin.fail:
    msg: "{{ planner.stderr | default(planner.msg, true) }}"
  when: planner.rc | default(1) != 0
  run_once: true  # noqa: run-once[task]
