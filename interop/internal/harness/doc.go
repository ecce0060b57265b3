// Package harness starts and drives the processes of the interop tests: clusters of nsqlookupd,
// nsqd, nsqadmin and the utilities, from nsqraft or from upstream NSQ. It also provides clients,
// load generators and disks that fail. Everything that a test starts is stopped when it ends.
//
// Clusters have Raft timeouts that a busy machine does not exceed. A test that makes a timing claim
// passes [ProductionTiming].
//
// A test package calls [Main] from its TestMain. A helper that only one package uses belongs in
// that package.
package harness
