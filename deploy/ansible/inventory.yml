---
# The hosts and applications of one cluster. The playbook keeps the CA in tls/, beside this file.
all:
  vars:
    nsqraft_package: nsqraft-*-linux-amd64.deb
    # owner is the user that runs the application. Only that user can read its key.
    nsqraft_applications:
      shop: {publish: [orders, drill], owner: www-data}
      billing: {subscribe: [orders], owner: www-data}
    # ansible_user: deploy  # a user who may use sudo
    # nsqraft_nsqd: {max_msg_size: 2MiB}
    # nsqraft_alertmanagers: ["alerts.example.com:9093"]

nsq_members:
  hosts:
    nsq[1:3].example.com:

nsq_nsqds:
  hosts:
    nsq[1:3].example.com:

nsq_clients:
  hosts:
    app1.example.com: {nsqraft_runs: [shop, billing]}

# If you work on one of the hosts above, replace localhost with its name.
nsq_admin:
  hosts:
    localhost: {ansible_connection: local}
