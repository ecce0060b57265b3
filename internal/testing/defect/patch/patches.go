package patch

import "slices"

// before returns a patch that inserts code in front of the statement that starts with old.
func before(dir, old, code string) patch { return patch{dir, old, code + "\n" + old} }

// after returns a patch that inserts code after old, which must end a line of code.
func after(dir, old, code string) patch { return patch{dir, old, old + "\n" + code} }

// patches holds the code of all defects. Every patch must leave the behaviour unchanged unless its
// defect is selected. The functions whose names start with "seeded" are in testdata.
var patches = slices.Concat(fsmPatches, memberPatches, frontendPatches, queuePatches, storagePatches, replicationPatches)
