// Package defect seeds deliberate bugs into the daemons, to prove that nsqdrill's checkers
// detect them.
//
// All lists the defects. Each has a hook in the code that it breaks, such as
//
//	if defect.Seeded && defect.On(defect.DropMessages) {
//
// Without the build tag seeded_defects, Seeded is the constant false and the hooks are
// compiled away. A build with the tag behaves normally unless the environment variable
// SEEDED_DEFECT names a defect. It then prints the defect's description on stderr.
//
// The tests in cmd/nsqdrill/drill/selftest run drills against such builds. They also check
// that a normal build contains no defect code.
//
//	list.go      the defects and their descriptions
//	normal.go    normal builds, without defects
//	seeded.go    builds with the tag seeded_defects
package defect
