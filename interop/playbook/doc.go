// Package playbook runs the Ansible playbook of deploy/ansible on Debian containers with systemd and sshd.
// The life of a cluster runs from Debian 13, on hosts of Debian 13 and 12. The adoptions run on Debian 12.
// The drills of drill.sh run on both releases, and need an idle machine.
// The control host has only Debian's ansible-core and the package, and logs in as root or uses sudo.
// A go-nsq application publishes through HAProxy throughout; see the command in load.
//
// The tests need Linux, root, a local Docker Engine, debootstrap, dpkg-dev and the full Git history.
// From the repository's root:
//
//	make interop-playbook
//	go test -C interop -count=1 -v -timeout 0 ./playbook -run Adopts -package=/tmp/nsqraft.deb
package playbook
