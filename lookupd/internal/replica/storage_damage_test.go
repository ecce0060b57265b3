package replica

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// damageEnv names a file that lists one data directory on each line.
// TestSubprocessOpensDataDirectories opens each directory and prints the result. It runs in a
// subprocess, because a corrupt file might crash the process.
const damageEnv = "NSQRAFT_TEST_OPEN_DIRECTORIES"

// TestSubprocessOpensDataDirectories is the subprocess of TestDamagedDisk.
func TestSubprocessOpensDataDirectories(t *testing.T) {
	list := os.Getenv(damageEnv)
	if list == "" {
		t.Skip("runs only as a subprocess of TestDamagedDisk")
	}
	dirs, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range strings.Fields(string(dirs)) {
		fmt.Printf("opening %s\n", dir)
		synctest.Test(t, func(*testing.T) {
			hash, err := loadDirectory(dir)
			if err != nil {
				fmt.Printf("refused %s\n", strings.ReplaceAll(err.Error(), "\n", " "))
				return
			}
			fmt.Printf("serves %s\n", hash)
		})
	}
	fmt.Println("end")
}

// loadDirectory starts a single member on a data directory. It describes the member's registry, and
// the term and vote with which it started.
func loadDirectory(dir string) (state string, err error) {
	n, term, err := startAlone(dir)
	if err != nil {
		return "", err
	}
	defer n.Close()
	v, err := n.Consistent(context.Background())
	for begun := time.Now(); err != nil; v, err = n.Consistent(context.Background()) {
		if time.Since(begun) > 10*time.Second {
			return "the member did not become the leader: %w", fmt.Errorf("does not lead: %w", err)
		}
		time.Sleep(time.Millisecond)
	}
	names := sha256.New() // the registry's own hash changes with every start
	for _, topic := range v.TopicNames() {
		fmt.Fprintln(names, topic, v.Topic(topic).Channels())
	}
	return fmt.Sprintf("%d topics %x, %s", len(v.TopicNames()), names.Sum(nil)[:8], term), nil
}

// startAlone starts a single-member cluster on a data directory. It must run in a synctest bubble.
func startAlone(dir string) (n *Member, votes string, err error) {
	s, err := openStore(dir, "n1", printFailure)
	if err != nil {
		return nil, "", err
	}
	term, _ := s.Log.GetUint64([]byte("CurrentTerm"))
	voted, _ := s.Log.GetUint64([]byte("LastVoteTerm"))
	candidate, _ := s.Log.Get([]byte("LastVoteCand"))
	votes = fmt.Sprintf("term %d vote %d %s", term, voted, candidate)
	n, err = openAlone(s, dir, printFailure)
	return n, votes, err
}

func printFailure(err error) {
	fmt.Printf("failed %s\n", strings.ReplaceAll(err.Error(), "\n", " "))
}

// openAlone is startAlone for an open store. It closes the store after an error.
func openAlone(s *storage.Store, dir string, fatal func(error)) (*Member, error) {
	o := DefaultOptions()
	o.NodeID, o.DataPath = "n1", dir
	o.InitialCluster = []string{"n1=localhost:4162"}
	o.HeartbeatTimeout, o.ElectionTimeout, o.LeaderLeaseTimeout = 10*time.Millisecond, 10*time.Millisecond, 10*time.Millisecond
	err := o.Validate()
	if err == nil {
		env := Environment{
			Dial:  func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed },
			Store: s, Fatal: fatal, Metrics: NewMetrics(),
		}
		var n *Member
		if n, err = Open(o, env, &heldSessions{}, hclog.NewNullLogger()); err == nil {
			return n, nil
		}
	}
	s.Close()
	return nil, err
}

// intactDirectory creates a data directory with two snapshots, a commit mark, and a log that begins
// before the snapshots and ends after them.
func intactDirectory(t *testing.T) (dir string) {
	t.Helper()
	dir = memoryDir(t)
	synctest.Test(t, func(t *testing.T) { fillDirectory(t, dir) })
	return dir
}

// fillDirectory writes the content of an intactDirectory. It must run in a synctest bubble.
func fillDirectory(t *testing.T, dir string) {
	t.Helper()
	n, _, err := startAlone(dir)
	if err != nil {
		t.Fatal(err)
	}
	write := func(from, to int) {
		for i := from; i < to; i++ {
			if _, err := n.Submit(t.Context(), fsm.CreateChannel(fmt.Sprintf("topic%d", i), strings.Repeat("c", i%40+1))).Wait(); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(0, 60)
	for i := range 2 {
		if err := n.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		write(60+40*i, 100+40*i)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// format1Directory returns a copy of a data directory in format 1.
func format1Directory(t *testing.T, intact string) (dir string) {
	t.Helper()
	dir = copyDirectory(t, intact)
	s, err := storage.Open(storage.LogStoreBoltDB, dir, "n1", func(error) {}, NewMetrics().Fsync, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// A damage corrupts a copy of an intact data directory.
type damage struct {
	name      string
	mustServe bool // the damage is harmless; otherwise the member may also refuse to start
	do        func(t *testing.T, dir string)
}

// TestDamagedDisk opens data directories whose files were truncated, overwritten or had single bits
// flipped. The member must either serve exactly its previous state, or refuse to start with an
// error that gives the remedy. It must never crash.
func TestDamagedDisk(t *testing.T) { testDamagedDisk(t, sampleCases) }

func testDamagedDisk(t *testing.T, set caseSet) {
	t.Parallel()
	intact := intactDirectory(t)
	t.Run("format 1", func(t *testing.T) {
		t.Parallel()
		older := format1Directory(t, intact)
		testDamages(t, set, older, boltDamages(t, older))
	})
	t.Run("format 2", func(t *testing.T) {
		t.Parallel()
		testDamages(t, set, intact, slices.Concat(boltDamages(t, intact), entryDamages(t, intact), otherDamages(t, intact)))
	})
}

func testDamages(t *testing.T, set caseSet, intact string, all []damage) {
	var damages []damage
	for i, d := range all {
		if set.has(i, 5) {
			damages = append(damages, d)
		}
	}
	var hash string
	synctest.Test(t, func(t *testing.T) {
		var err error
		if hash, err = loadDirectory(copyDirectory(t, intact)); err != nil {
			t.Fatalf("the intact directory: %v", err)
		}
	})
	var dirs []string
	for _, d := range damages {
		dir := copyDirectory(t, intact)
		d.do(t, dir)
		dirs = append(dirs, dir)
	}
	var results []string
	for part := range slices.Chunk(dirs, 60) { // few enough for the time limit of a subprocess
		results = append(results, openInSubprocess(t, part)...)
	}
	refused := 0
	for i, result := range results {
		d := damages[i]
		switch {
		case result == "serves "+hash:
		case strings.HasPrefix(result, "serves"):
			t.Errorf("%s: undetected corruption: %s, want %s", d.name, result, hash)
		case strings.HasPrefix(result, "refused"):
			refused++
			if d.mustServe {
				t.Errorf("%s: %s, want the member to start", d.name, result)
			}
			if !strings.Contains(result, storage.StartEmptyAdvice) && !strings.Contains(result, "move the data directory away") && !strings.Contains(result, "belongs to member") {
				t.Errorf("%s: the error gives no remedy: %s", d.name, result)
			}
		default:
			t.Errorf("%s: the process crashed: %s", d.name, result)
		}
	}
	t.Logf("%d corruptions: %d rejected, the others harmless", len(damages), refused)
}

// openInSubprocess opens each directory in a subprocess and returns the results. If a directory
// crashes the subprocess, a new one continues with the next directory.
func openInSubprocess(t *testing.T, dirs []string) []string {
	t.Helper()
	var results []string
	for len(results) < len(dirs) {
		list := filepath.Join(t.TempDir(), "folders")
		if err := os.WriteFile(list, []byte(strings.Join(dirs[len(results):], "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*nsqtest.Timeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestSubprocessOpensDataDirectories$", "-test.v")
		cmd.Env = append(os.Environ(), damageEnv+"="+list)
		out, err := cmd.CombinedOutput()
		before := len(results)
		ended, open := false, false
		var trouble string
		lines := bufio.NewScanner(bytes.NewReader(out))
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			switch line := lines.Text(); {
			case strings.HasPrefix(line, "opening "):
				open, trouble = true, ""
			case strings.HasPrefix(line, "serves "), strings.HasPrefix(line, "refused "):
				if open {
					results, open = append(results, line), false
				}
			case line == "end":
				ended = true
			case open && len(trouble) < 600:
				trouble += " " + line
			}
		}
		if !ended && open {
			results = append(results, "ended"+trouble)
		}
		if len(results) == before {
			t.Fatalf("subprocess: %v\n%s", err, out)
		}
	}
	return results
}

func inFile(name string, change func([]byte) []byte) func(*testing.T, string) {
	return func(t *testing.T, dir string) { rewrite(t, filepath.Join(dir, name), change) }
}

func truncated(size int) func([]byte) []byte { return func(b []byte) []byte { return b[:size] } }

func zeroed(from, to int) func([]byte) []byte {
	return func(b []byte) []byte { clear(b[from:to]); return b }
}

func flipped(bit int) func([]byte) []byte {
	return func(b []byte) []byte { b[bit/8] ^= 1 << (bit % 8); return b }
}

// boltDamages returns corruptions of logFile.
func boltDamages(t *testing.T, intact string) (all []damage) {
	t.Helper()
	add := func(name string, do func(t *testing.T, dir string)) { all = append(all, damage{name, false, do}) }
	log := read(t, filepath.Join(intact, logFile))
	used := boltUsed(log)
	page := os.Getpagesize()
	for _, size := range []int{0, 1, page, 2 * page, 3 * page, used / 2, used - page, used - 1} {
		add(fmt.Sprintf("log of %d bytes, %d in use, truncated to %d", len(log), used, size), inFile(logFile, truncated(size)))
	}
	for p := range used / page {
		add(fmt.Sprintf("page %d of the log zeroed", p), inFile(logFile, zeroed(p*page, (p+1)*page)))
	}
	add("both meta pages of the log zeroed", inFile(logFile, zeroed(0, 2*page)))
	rng := seeded.Rand(t, 1, 2)
	for range 40 {
		bit := rng.IntN(used * 8)
		add(fmt.Sprintf("bit %d of byte %d, page %d, of the log flipped", bit%8, bit/8, bit/8/page), inFile(logFile, flipped(bit)))
	}
	for _, key := range []string{"CurrentTerm", "LastVote", "NsqraftInstance"} {
		at := bytes.LastIndex(log[:used], []byte(key))
		if at < 0 {
			t.Fatalf("no %s in the stable store", key)
		}
		for i := 0; i < len(key)+12; i += 3 {
			bit := (at+i)*8 + i%8
			add(fmt.Sprintf("a bit %d bytes into %s flipped", i, key), inFile(logFile, flipped(bit)))
		}
	}
	return all
}

// entryDamages returns corruptions of logDir.
func entryDamages(t *testing.T, intact string) (all []damage) {
	t.Helper()
	add := func(name string, do func(t *testing.T, dir string)) { all = append(all, damage{name, false, do}) }
	files, err := filepath.Glob(filepath.Join(intact, logDir, "*.entries"))
	if err != nil || len(files) != 1 {
		t.Fatalf("%d files with entries, want 1: %v", len(files), err)
	}
	file := filepath.Join(logDir, filepath.Base(files[0]))
	log := read(t, files[0])
	used := len(bytes.TrimRight(log, "\x00"))
	add("all entries deleted", deleted(file))
	for _, size := range []int{0, 1, 512, used / 2, used - 512, used - 1} {
		add(fmt.Sprintf("entries of %d bytes truncated to %d", used, size), inFile(file, truncated(size)))
	}
	rng := seeded.Rand(t, 3, 4)
	for range 30 {
		from := rng.IntN(used/512) * 512
		add(fmt.Sprintf("512 of %d bytes of entries zeroed at %d", used, from), inFile(file, zeroed(from, from+512)))
		bit := rng.IntN(used * 8)
		add(fmt.Sprintf("bit %d of byte %d of the entries flipped", bit%8, bit/8), inFile(file, flipped(bit)))
	}
	add("the last entry zeroed", inFile(file, zeroed(used/512*512, len(log))))
	return all
}

func deleted(name string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// otherDamages returns corruptions of the snapshots, the identity and the commit mark.
func otherDamages(t *testing.T, intact string) (all []damage) {
	t.Helper()
	add := func(name string, mustServe bool, do func(t *testing.T, dir string)) {
		all = append(all, damage{name, mustServe, do})
	}
	rng := seeded.Rand(t, 1, 2)

	snapshots, err := filepath.Glob(filepath.Join(intact, "snapshots", "*"))
	if err != nil || len(snapshots) != 2 {
		t.Fatalf("%d snapshots, want 2: %v", len(snapshots), err)
	}
	slices.SortFunc(snapshots, func(a, b string) int { return len(a) - len(b) }) // their names hold the index
	for i, path := range snapshots {
		dir, _ := filepath.Rel(intact, path)
		which := []string{"older", "newer"}[i]
		add("the "+which+" snapshot deleted", false, deleted(dir))
		for _, name := range []string{"state.bin", snapshotMetaFile, snapshotSumFile} {
			file := filepath.Join(dir, name)
			size := len(read(t, filepath.Join(path, name)))
			add(fmt.Sprintf("%s of the %s snapshot deleted", name, which), false, deleted(file))
			add(fmt.Sprintf("%s of the %s snapshot truncated", name, which), false, inFile(file, truncated(size/2)))
			for range 8 {
				bit := rng.IntN(size * 8)
				add(fmt.Sprintf("bit %d of byte %d of %s of the %s snapshot flipped", bit%8, bit/8, name, which), false, inFile(file, flipped(bit)))
			}
		}
	}
	add("both snapshots deleted", false, deleted("snapshots"))

	id := read(t, filepath.Join(intact, identityFile))
	add("identity truncated", false, inFile(identityFile, truncated(len(id)/2)))
	add("identity empty", false, inFile(identityFile, truncated(0)))
	for i := 0; i < len(id); i += 3 {
		add(fmt.Sprintf("a bit of byte %d of the identity flipped", i), false, inFile(identityFile, flipped(i*8+i%8)))
	}

	add("commit mark deleted", true, deleted(markFile))
	add("commit mark empty", true, inFile(markFile, truncated(0)))
	add("commit mark truncated", true, inFile(markFile, truncated(7)))
	for i := 0; i < 12; i += 2 {
		add(fmt.Sprintf("a bit of byte %d of the commit mark flipped", i), true, inFile(markFile, flipped(i*8+i%8)))
	}
	return all
}

// boltUsed returns the bytes in use in a bbolt file, according to its newer meta page.
func boltUsed(file []byte) int {
	used := 0
	var newest uint64
	for page := range 2 {
		meta := file[page*os.Getpagesize()+16:]
		if tx := binary.LittleEndian.Uint64(meta[48:]); tx >= newest {
			newest, used = tx, int(binary.LittleEndian.Uint64(meta[40:]))*os.Getpagesize()
		}
	}
	return used
}

func copyDirectory(t *testing.T, from string) (to string) {
	t.Helper()
	to = memoryDir(t)
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

// memoryDir returns a temporary directory, on a memory file system if there is one, so that syncs
// are fast.
func memoryDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "nsqraft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func rewrite(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	if err := os.WriteFile(path, change(read(t, path)), 0o600); err != nil {
		t.Fatal(err)
	}
}
