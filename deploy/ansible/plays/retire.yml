---
# Each daemon is disabled only after it has left the cluster, so an interrupted run can be repeated.
- name: Stop the daemons of the host
  hosts: nsq_members:nsq_nsqds
  gather_facts: false
  become: true
  any_errors_fatal: true
  vars_files: [vars.yml]
  tasks:
    - name: Skip the other hosts
      ansible.builtin.meta: end_host
      when: inventory_hostname != nsqraft_retire

    - name: Retire the nsqd
      when: plan.retirement.drain
      block:
        - name: Start the nsqd, which may have messages on its disk
          ansible.builtin.systemd:
            name: nsqd
            state: started

        - name: Wait before the hand-over
          ansible.builtin.import_tasks: tasks/gate.yml

        - name: Hand the messages over to the replica
          ansible.builtin.command:
            argv: "{{ plan.nsqctl + ['nsqd', 'drain', inventory_hostname ~ ':4151', '--hand-over', '--wait', '--yes'] }}"
          vars:
            ansible_become: false
          delegate_to: localhost
          changed_when: true

        - name: Disable the nsqd
          ansible.builtin.systemd:
            name: nsqd
            enabled: false
            state: stopped

    - name: Remove the member from the cluster
      ansible.builtin.command:
        argv: "{{ plan.nsqctl + ['cluster', 'remove', plan.retirement.member, '--yes'] }}"
      vars:
        ansible_become: false
      delegate_to: localhost
      when: plan.retirement.member | length > 0
      changed_when: true

    - name: Disable the member
      ansible.builtin.systemd:
        name: nsqlookupd
        enabled: false
        state: stopped
      when: plan.retirement.stop_member

- name: Record the retirement
  hosts: nsq_members:nsq_nsqds:nsq_clients:nsq_admin
  gather_facts: false
  any_errors_fatal: true
  vars_files: [vars.yml]
  tasks:
    - name: Revoke the certificates of the host
      ansible.builtin.import_tasks: tasks/planner.yml
      vars:
        operation: record-retirement
        retiring: "{{ nsqraft_retire }}"
      when: not ansible_check_mode
