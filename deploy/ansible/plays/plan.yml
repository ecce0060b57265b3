---
# Inspects the hosts, and sets the fact "plan" on each of them. It changes no host.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Require a cluster
      ansible.builtin.assert:
        that: groups.nsq_members | default([]) | length > 0
        fail_msg: "The inventory has no hosts in the group nsq_members. Use -i with a copy of inventory.yml."
        quiet: true

    - name: Explain the warnings about tls/
      ansible.builtin.debug:
        msg: "Ansible reads the package and each file in tls/ as an inventory. Give -i the inventory file, and not its directory."
      when: hostvars[groups.nsq_members[0]].inventory_dir in ansible_inventory_sources

- name: Inspect the hosts
  hosts: nsq_members:nsq_nsqds:nsq_clients:nsq_admin
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars_files: [vars.yml]
  vars:
    inspected: >-
      {{ (cluster_directory, 'tls/retired', inventory_hostname) | path_join is not exists
         and not (nsqraft_lost | default(false) | bool and inventory_hostname == retiring | default('')) }}
  tasks:
    - name: Log in
      ansible.builtin.command: id -u
      vars:
        ansible_become: false
      register: login
      when: inspected
      check_mode: false
      changed_when: false

    # Without ansible_user, Ansible does not know that it is root, and would need sudo.
    - name: Work without sudo as root
      ansible.builtin.set_fact:
        ansible_become: false
      when: login.stdout | default('') == '0'

    # The next task hides its errors together with its result.
    - name: Become root
      ansible.builtin.ping:
      when: inspected

    - name: Read the state of the host
      nsqraft_state:
      register: inspection
      when: inspected
      no_log: true

    - name: Collect the variables of the host
      ansible.builtin.set_fact:
        host_input:
          name: "{{ inventory_hostname }}"
          state: "{{ inspection.host | default(none) }}"
          variables: "{{ dict(names | zip(query('ansible.builtin.vars', *names))) }}"
      vars:
        names: "{{ query('ansible.builtin.varnames', '^nsqraft_') }}"
      register: collected
      ignore_errors: true
      no_log: true

    # The complete error would quote the variable's other values, which may be secret.
    - name: Stop if a variable cannot be evaluated
      ansible.builtin.fail:
        msg: >-
          cannot evaluate the nsqraft_ variables of {{ inventory_hostname }}:
          {{ collected.msg | default('') | regex_search(cause) | default('check their templates', true) }}
      vars:
        cause: "'\\w+' is undefined|has no attribute '\\w+'"
      when: collected is failed

    - name: Run the planner
      ansible.builtin.import_tasks: tasks/planner.yml
      vars:
        operation: "{{ plan_operation | default('converge') }}"

    - name: Keep the plan
      ansible.builtin.set_fact:
        plan: "{{ planner.stdout | from_json }}"
