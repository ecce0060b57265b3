// Package defect names the seeded defects: deliberate bugs in nsqlookupd and nsqd that prove
// that nsqdrill's checkers and the simulation of nsqd detect violations.
//
// Production source does not import this package. Package patch inserts calls of On and OneIn
// into the daemons at build time. Such a build behaves normally unless the environment variable
// SEEDED_DEFECT names a defect. It then prints the defect's description on stderr.
//
// The tests in internal/drill/selftest run drills against such builds. They also check
// that an ordinary build contains no defect code. nsqd/internal/simulation runs a patched build of itself.
package defect
