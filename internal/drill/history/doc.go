// Package history records the events of a drill and checks them against nsqraft's invariants.
//
// A Recorder collects every client call, periodic status samples of the members, and the
// injected faults. Together they form a Run, which is stored in a file. Check is a pure
// function of a Run and needs no cluster, so a Run can be checked again on any machine. The
// result for one invariant is a Claim.
//
// A checker that has too few observations, or runs out of time or memory, reports Inconclusive,
// which is not a pass. Features that upstream NSQ lacks, such as consistent reads and an index,
// are NotTested in a run against upstream ("stock"). Every checker resolves ambiguity in favour
// of the cluster: if two orders of events are possible, one valid order is enough.
//
// Check works in two steps. It first indexes the Run as evidence: the sessions, the calls of each
// topic, when each producer must or may be listed, and the periods that excuse a delay, such as
// faults, write outages and pauses of the machine. Each checker then reads the evidence and returns
// the results of its invariants. Linearizability is checked with Porcupine against a sequential
// model of one topic.
//
// Lost or wrong data makes an invariant Violated. A delay that a slow machine can explain makes it
// at most Missed. BoundOf returns the time bounds of a drill, and Figures measures the effects of
// its faults.
//
// A new invariant needs a checker in the list of CheckContext, and a test history that makes it
// fail.
//
// Goroutines: each Recorder has one, which writes its file and exits in Close. Check runs
// Porcupine in worker goroutines and waits for them.
package history
