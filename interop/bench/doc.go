// Bench compares nsqraft with upstream NSQ v1.3.0, running both as processes on loopback. It
// prints a table with each case, both results, their ratio, the goal and whether the goal was
// met.
//
//	make bench                                  the workloads: about ten minutes on two cores
//	go run -C interop ./bench -rows=all         all groups: about two hours
//	go run -C interop ./bench -rows=lookup      one group of rows
//	go run -C interop ./bench -rows=production  the production cluster and its peers, as root
//	go run -C interop ./bench -list             the groups
//	go run -C interop ./bench -baseline=DIR     also compare every row with an earlier release
//	go run -C interop ./bench -recheck          measure the losses against that release again
//	go run -C interop ./bench -publish          copy the last results into the benchmark pages and the README
//
// Bench is not a test: on a slow machine it prints worse numbers but does not fail. It exits
// with status 1 only if a measurement could not be taken.
//
// In a comparison, the two sides run alternately several times, on the same machine and within
// the same minute. A ratio is the median of the ratios of those runs, and its range shows how
// noisy the machine was. The results beside a ratio are those of its median round.
//
// All daemons write their default logs to files. Unless a row states otherwise, both nsqds run with
// upstream's default of --sync-every, and nsqraft's registry has three members that sync their
// Raft logs to disk.
//
// Every measurement is a trial. With -baseline, a trial runs the earlier release as a further
// side, and compares each of its figures. A trial that fails does not affect the others.
//
// A registration is one REGISTER command. The registry benchmarks simulate nsqds. Each is a
// connection that sends the same commands as upstream nsqd v1.3.0, one at a time unless stated
// otherwise, with the same 1 s timeout.
package main
