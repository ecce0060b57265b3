---
# Installs "files", which the planner has prepared.
- name: Install the files
  ansible.builtin.copy:
    src: "{{ item.source }}"
    dest: "{{ item.path }}"
    owner: "{{ item.owner }}"
    group: root
    mode: "{{ item.mode }}"
    backup: "{{ item.backup }}"
  loop: "{{ files }}"
  loop_control:
    label: "{{ item.path }}"
  diff: false
