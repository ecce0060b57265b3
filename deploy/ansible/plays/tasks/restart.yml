---
# Restarts "daemon" between two gates.
- name: Wait before the restart
  ansible.builtin.import_tasks: gate.yml

- name: Restart
  ansible.builtin.import_tasks: daemon.yml

- name: Wait after the restart
  ansible.builtin.import_tasks: gate.yml
