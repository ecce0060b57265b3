// Package interop tests nsqraft's programs as processes on loopback, together with and in
// comparison to upstream NSQ v1.3.0. It is a separate module, so that nsqraft never depends on
// upstream NSQ. The tests observe the programs only as a user can. From the main module, they
// import only helpers that read the shipped settings, create faulty disks and operate on the host.
//
//	conformance       protocols, APIs and command lines, compared with upstream
//	compare           random sequences of operations, compared with upstream
//	limits            workloads in containers with a memory limit, compared with upstream
//	faults            kills, partitions, full disks and power cuts
//	compat            stored data, interfaces and upgrades of released versions; docs/reference
//	ops               advice, alerts, the dashboard and the commands in the manual
//	production        the manual, on hosts with their own addresses, names, users and certificates
//	playbook          the Ansible playbook, on containers with systemd and sshd
//	outage            HAProxy, and the loss of a host as an application sees it; also used by bench
//	timing            tests that need an otherwise idle machine
//	internal/harness  the processes, clusters and clients that these packages share
//	internal/capped   volumes with limited operations and bytes per second, for outage and bench
//	internal/releases the commit of each earlier release
//	host              processes and addresses, for the harness and for bench
//	bench             a program that compares performance with upstream
//	testdata          the interfaces and stored data of released versions
//
// "make interop" omits the packages limits, production, playbook and bench, and the tests with the
// build tag long. ".ci/run --list" describes the other checks. To run some tests, from this
// directory:
//
//	go test -count=1 -parallel 6 ./conformance
//	go test -count=1 -run 'Stored|Surface' ./compat
//	go test -count=1 ./faults -race-ours       build nsqraft with the race detector
//	go test -count=1 ./faults -against=stock   run the same tests on upstream nsqlookupds
//
// -count=1 is needed because the test cache does not notice that a started binary has changed.
// -against=stock checks the tests themselves: three upstream nsqlookupds share nothing, so every
// test of replication or restarts must fail.
//
// A test calls t.Parallel, unless it makes a timing claim and therefore belongs in the package timing.
// Save a failing sequence of the package compare in its testdata as a regression test.
//
// Test a change to stops or drains with a consumer that publishes its results, such as startWorker in the
// package production. Separate publishers and consumers do not reveal lost results.
//
// The Python clients use a stand-in for pynsq. To run the real library, set NSQRAFT_PYNSQ to the directory
// that contains its module nsq.
package interop
