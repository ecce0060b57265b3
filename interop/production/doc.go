// Package production runs the manual on a cluster that is shaped like a real one. Each host has
// its own network namespace, host name, /etc and /var/lib. The daemons run as an unprivileged user,
// from the units and default files in deploy/systemd, and find each other by name.
//
// The tests need Linux and root. Each one runs in private network, mount and PID namespaces, so it
// neither changes the machine nor leaves a process behind. Names are resolved by /etc/hosts.
//
//	hosts_linux_test.go     the hosts, and a substitute for systemd
//	manual_linux_test.go    runs the code blocks of a page
//	load_linux_test.go      publishers, consumers and lookups, and the check that none failed
//	rollout_linux_test.go   securing a cluster under load, rotating its CA and scaling it in
//	secured_linux_test.go   runbooks, nsqctl, nsqadmin and probes on a secured cluster
//	policy_linux_test.go    queue policies and their roles on that cluster
//	coverage_linux_test.go  the check that every command, action and runbook was run or is excused
package production
