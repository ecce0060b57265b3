---
# Installs the permissions, and then the certificates and proxies of the clients that depend on them.
- name: Install the permissions
  ansible.builtin.import_tasks: files.yml
  vars:
    files: "{{ host_plan.users }}"

- name: Reload the daemons
  ansible.builtin.systemd:
    name: "{{ item }}"
    state: reloaded
  loop: "{{ host_plan.reload }}"

- name: Install HAProxy, Prometheus or nftables
  ansible.builtin.apt:
    name: "{{ host_plan.packages }}"
    install_recommends: false
    update_cache: true
    lock_timeout: 600
  when: host_plan.packages | length > 0

- name: Create the directories of the clients
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    mode: "0755"
  loop: "{{ host_plan.client_directories }}"

- name: Install the files of the clients
  ansible.builtin.import_tasks: files.yml
  vars:
    files: "{{ host_plan.clients }}"

- name: Apply them to HAProxy or Prometheus
  ansible.builtin.systemd:
    name: "{{ item.name }}"
    enabled: "{{ item.enable or omit }}"
    state: "{{ item.state }}"
  loop: "{{ host_plan.services }}"
  loop_control:
    label: "{{ item.name }}"

# Without this record, a run that was interrupted before the reload would never repeat it.
- name: Record the applied files
  ansible.builtin.import_tasks: files.yml
  vars:
    files: "{{ host_plan.records }}"
