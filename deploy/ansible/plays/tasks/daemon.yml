---
# Applies the package and the settings to "daemon".
- name: Install the package
  ansible.builtin.import_tasks: package.yml

- name: Install the settings
  ansible.builtin.import_tasks: files.yml
  vars:
    files: "{{ host_plan.daemons[daemon].files }}"

- name: Enable the daemon, and start or restart it
  ansible.builtin.systemd:
    name: "{{ daemon }}"
    enabled: true
    state: "{{ 'started' if host_plan.daemons[daemon].action == 'update' else 'restarted' }}"
