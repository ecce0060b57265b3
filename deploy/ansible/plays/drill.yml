---
# Writes the hosts and their SSH settings to .drill/hosts, beside the inventory, for drill.sh. It contacts no host.
- name: Describe the hosts
  hosts: localhost
  gather_facts: false
  vars_files: [vars.yml]
  vars:
    ansible_become: false
  tasks:
    - name: Require a cluster
      ansible.builtin.assert:
        that: groups.nsq_members | default([]) | length > 0
        fail_msg: The inventory has no hosts in the group nsq_members.
        quiet: true

    - name: Create the directory
      ansible.builtin.file:
        path: "{{ cluster_directory }}/.drill"
        state: directory
        mode: "0700"

    - name: Write the file
      ansible.builtin.template:
        src: drill-hosts.j2
        dest: "{{ cluster_directory }}/.drill/hosts"
        mode: "0600"
