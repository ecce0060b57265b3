package patch

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// ErrRuntime reports that the patches for a replay do not fit the installed version of Go.
var ErrRuntime = errors.New("the patches of internal/testing/defect/patch/runtime.go do not fit this Go installation")

// runtimePatches remove the real clock and the random numbers of the operating system from the decisions of the
// Go runtime. Their directories are relative to GOROOT/src.
var runtimePatches = []patch{
	// The hash functions of maps.
	before("runtime", `globalRand.state.Init(*seed)`,
		`*seed = [32]byte{1}`),

	// The hash of a pointer differs between runs. With this, the slot of a key depends only on the earlier
	// insertions, until the map outgrows one table.
	{"internal/runtime/maps", `offset: uint64(hash) & mask,`,
		`offset: 0,`},

	// The order of maps, of select and of simultaneous timers, and math/rand. The runtime has a generator for
	// each thread, and a goroutine can change its thread.
	after("runtime", `var readRandomFailed bool`,
		`var replayValues, replayOrder uint64
		//go:nosplit
		func replayRand(counter *uint64) uint64 {
			*counter += 0x9e3779b97f4a7c15
			hi, lo := math.Mul64(*counter, *counter^0xd1342543de82ef95)
			return hi ^ lo
		}`),
	after("runtime", `func rand() uint64 {`,
		`if getg().bubble != nil { return replayRand(&replayValues) }`),
	after("runtime", `j := cheaprandn(uint32(norder + 1))`,
		`if getg().bubble != nil { j = uint32(replayRand(&replayOrder) % uint64(norder+1)) }`),
	{"runtime", `t.rand = cheaprand()`,
		`t.rand = uint32(replayRand(&replayOrder))`},

	// Preemption and the starvation mode of a mutex follow the real clock.
	{"runtime", `if retake(now) != 0 {`,
		`if bubbleGen.Load() == 0 && retake(now) != 0 {`},
	after("runtime", `func internal_sync_nanotime() int64 {`,
		`if getg().bubble != nil { return 1 }`),

	// The runtime's own goroutines must not change the order of the others.
	after("runtime", `func runqput(pp *p, gp *g, next bool) {`,
		`next = next && gp.bubble != nil`),
	{"runtime", `pp.schedtick%61 == 0`,
		`bubbleGen.Load() == 0 && pp.schedtick%61 == 0`},
}

// BuildReplayTest is like BuildTest, but also patches the Go runtime. With GOMAXPROCS=1 and GOGC=off, the
// program runs the goroutines of its first synctest bubble in the same order each time, unless they range over a
// map with more than 896 pointers as keys. The error wraps ErrRuntime if that runtime cannot be built.
func BuildReplayTest(root, pkg, program string) error {
	files, err := patchedRuntime(root)
	if err == nil {
		err = compile(root, files, "build", "runtime")
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRuntime, err)
	}

	module, err := patchedModule(root)
	if err != nil {
		return err
	}
	maps.Copy(files, module)
	return compileTest(root, files, pkg, program)
}

// patchedRuntime returns the changed files of the toolchain that builds the module.
func patchedRuntime(root string) (overlay, error) {
	out, err := exec.Command("go", "-C", root, "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("find GOROOT: %w", err)
	}
	source := filepath.Join(strings.TrimSpace(string(out)), "src")

	files := make(map[string]string)
	for _, p := range runtimePatches {
		if err := p.apply(os.DirFS(source), files); err != nil {
			return nil, err
		}
	}
	return newOverlay(source, files), nil
}
