// Package production runs the manual on a cluster that is shaped like a real one. Each host has
// its own network namespace, host name, /etc and /var/lib. The daemons run as an unprivileged user,
// from the units and default files in deploy, and find each other by name. Scripts stand in for
// systemctl, ssh, scp and the package manager.
//
// The tests need Linux, root, HAProxy and Prometheus. Each one runs in private network, mount and
// PID namespaces, so it neither changes the machine nor leaves a process behind.
// Names are resolved by /etc/hosts, unless a test starts its own DNS server.
package production
