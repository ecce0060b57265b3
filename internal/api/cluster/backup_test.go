package cluster

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
)

func readWhole(file []byte) (*Backup, string, error) {
	about, state, err := ReadBackup(bytes.NewReader(file))
	if err != nil {
		return nil, "", err
	}
	text, err := io.ReadAll(state)
	return about, string(text), err
}

func TestBackupRoundTripsAndDetectsDamage(t *testing.T) {
	const registry = "the registry\nin some bytes"
	write := func(w io.Writer) error { _, err := io.WriteString(w, registry); return err }
	var file bytes.Buffer
	if err := WriteBackup(&file, &Backup{ClusterID: "c1", Index: 7}, write); err != nil {
		t.Fatal(err)
	}
	if about, text, err := readWhole(file.Bytes()); err != nil || about.ClusterID != "c1" || about.Index != 7 || text != registry {
		t.Fatalf("read %+v, %q, %v; want the backup that was written", about, text, err)
	}
	for length := range file.Len() {
		if _, _, err := readWhole(file.Bytes()[:length]); err == nil {
			t.Errorf("a backup truncated to %d bytes was accepted", length)
		}
	}
	for i := range file.Len() {
		flipped := bytes.Clone(file.Bytes())
		flipped[i] ^= 0x40
		if _, _, err := readWhole(flipped); err == nil {
			t.Errorf("a backup with a corrupt byte at offset %d was accepted", i)
		}
	}
	for text, want := range map[string]error{
		"":                          ErrNoBackup,
		"\n":                        ErrNoBackup,
		"{\"topics\": []}\n":        ErrNoBackup,
		"nsqlookupd-backup 2 abc\n": ErrBackupLater,
		"nsqlookupd-backup 1 abc\n": ErrBackupDamaged,
		file.String() + "\n":        ErrBackupDamaged,
		strings.ReplaceAll(file.String(), "\n", "\r\n"): ErrBackupDamaged,
	} {
		if _, _, err := readWhole([]byte(text)); !errors.Is(err, want) {
			t.Errorf("%.30q: %v, want %v", text, err, want)
		}
	}
}
