---
# Variables that all plays share.
ansible_pipelining: true
cluster_directory: "{{ hostvars[groups.nsq_members[0]].inventory_dir }}"
host_plan: "{{ plan.hosts[inventory_hostname] }}"
gate_timeout: "{{ nsqraft_timeout | default('15m') }}"
gate_members: "{{ plan.members }}"
gate_nsqds: "{{ plan.nsqds }}"
