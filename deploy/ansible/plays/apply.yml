---
# Applies the plan. Only the plays with "serial" stop a daemon that serves clients.
- name: Install the credentials, and start the stopped daemons
  hosts: nsq_members:nsq_nsqds:nsq_clients:nsq_admin
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars_files: [vars.yml]
  tasks:
    - name: Skip the hosts without changes
      ansible.builtin.meta: end_host
      when: ansible_check_mode or inventory_hostname not in plan.hosts or host_plan.changes | length == 0

    - name: Install the package on the hosts that need no restart
      ansible.builtin.import_tasks: tasks/package.yml
      when: host_plan.daemons.values() | selectattr('action', 'eq', 'restart') | list | length == 0

    - name: Create /etc/nsq
      ansible.builtin.file:
        path: /etc/nsq
        state: directory
        mode: "0755"
      when: host_plan.new

    - name: Install the certificates of the daemons
      ansible.builtin.import_tasks: tasks/files.yml
      vars:
        files: "{{ host_plan.certificates }}"

    - name: Give the clients access
      ansible.builtin.import_tasks: tasks/access.yml

    # This comes after the certificates that replace the revoked ones.
    - name: Install the CA and its revocations
      ansible.builtin.import_tasks: tasks/files.yml
      vars:
        files: "{{ host_plan.trust }}"

    - name: Start the members
      ansible.builtin.import_tasks: tasks/daemon.yml
      vars:
        daemon: nsqlookupd
      when: host_plan.daemons.nsqlookupd.action in ['start', 'update']

    - name: Start the nsqds
      ansible.builtin.import_tasks: tasks/daemon.yml
      vars:
        daemon: nsqd
      when: host_plan.daemons.nsqd.action in ['start', 'update']

- name: Restart the members
  hosts: nsq_members
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars_files: [vars.yml]
  vars:
    daemon: nsqlookupd
  tasks:
    - name: Skip a member that needs no restart
      ansible.builtin.meta: end_host
      when: ansible_check_mode or inventory_hostname not in plan.hosts or host_plan.daemons[daemon].action != 'restart'

    - name: Restart the member
      ansible.builtin.import_tasks: tasks/restart.yml

- name: Restart the nsqds
  hosts: nsq_nsqds
  gather_facts: false
  become: true
  serial: 1
  any_errors_fatal: true
  vars_files: [vars.yml]
  vars:
    daemon: nsqd
  tasks:
    - name: Skip an nsqd that needs no restart
      ansible.builtin.meta: end_host
      when: ansible_check_mode or inventory_hostname not in plan.hosts or host_plan.daemons[daemon].action != 'restart'

    - name: Restart the nsqd
      ansible.builtin.import_tasks: tasks/restart.yml

- name: Finish
  hosts: nsq_members:nsq_nsqds:nsq_clients:nsq_admin
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars_files: [vars.yml]
  tasks:
    - name: Skip the retired hosts
      ansible.builtin.meta: end_host
      when: ansible_check_mode or inventory_hostname not in plan.hosts

    - name: Start nsqadmin
      ansible.builtin.import_tasks: tasks/daemon.yml
      vars:
        daemon: nsqadmin
      when: host_plan.daemons.nsqadmin.action != 'none'

    # --limit may exclude a host because it is down.
    - name: Check the cluster
      ansible.builtin.import_tasks: tasks/gate.yml
      when: ansible_limit is not defined or plan.set_policies

    - name: Set the default policies of a new cluster
      ansible.builtin.import_tasks: tasks/planner.yml
      vars:
        operation: set-policies
      when: plan.set_policies

    - name: Warnings
      ansible.builtin.debug:
        msg: "{{ host_plan.warnings }}"
      when: host_plan.warnings | length > 0

    - name: Warnings about the cluster
      ansible.builtin.import_tasks: tasks/warnings.yml
