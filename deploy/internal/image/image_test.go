package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestQualifiedName(t *testing.T) {
	for name, want := range map[string]string{
		"nsqraft":                       "docker.io/library/nsqraft:latest",
		"nsqraft:1.3.0-raft.0.4.0":      "docker.io/library/nsqraft:1.3.0-raft.0.4.0",
		"docker.io/nsqraft:compat":      "docker.io/library/nsqraft:compat",
		"team/nsqraft:1":                "docker.io/team/nsqraft:1",
		"localhost/nsqraft:1":           "localhost/nsqraft:1",
		"registry:5000/nsqraft":         "registry:5000/nsqraft:latest",
		"example.com/team/nsqraft:next": "example.com/team/nsqraft:next",
		"nsqraft:1.3.0+raft":            "",
		"NSQ":                           "",
		"":                              "",
	} {
		got := ""
		if ref, err := parseReference(name); err == nil {
			got = ref.qualified()
		}
		if got != want {
			t.Errorf("%q is qualified as %q, want %q", name, got, want)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// program writes the headers of an ELF program and the names of all applets except those in without
// to a new file, and returns its path.
func program(t *testing.T, machine elf.Machine, segment elf.ProgType, without ...string) string {
	var b bytes.Buffer
	header := elf.Header64{Type: uint16(elf.ET_EXEC), Machine: uint16(machine), Version: 1, Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 1}
	copy(header.Ident[:], elf.ELFMAG+"\x02\x01\x01")
	path := filepath.Join(t.TempDir(), "busybox")
	must(t, errors.Join(binary.Write(&b, binary.LittleEndian, header), binary.Write(&b, binary.LittleEndian, elf.Prog64{Type: uint32(segment)})))
	for _, group := range applets {
		for name := range strings.FieldsSeq(group.names) {
			if !slices.Contains(without, name) {
				b.WriteString(name + "\x00")
			}
		}
	}
	must(t, os.WriteFile(path, b.Bytes(), 0o700))
	return path
}

// newImage returns an image whose root has one program with the given mode.
func newImage(t *testing.T, mode os.FileMode, busybox string) *image {
	root := t.TempDir()
	must(t, os.Mkdir(filepath.Join(root, "bin"), mode))
	must(t, os.WriteFile(filepath.Join(root, "bin", "nsqd"), []byte("program"), mode))
	must(t, os.Symlink("bin/nsqd", filepath.Join(root, "nsqd")))
	return &image{root: root, busybox: busybox, names: []string{"nsqraft:1", "nsqraft:latest"}, arch: "amd64", created: time.Unix(1e9, 0).UTC()}
}

func build(t *testing.T, img *image) *bytes.Buffer {
	var archive bytes.Buffer
	must(t, img.write(&archive))
	return &archive
}

// unpack adds the entries of a tar archive to files.
func unpack(t *testing.T, r io.Reader, files map[string]file) {
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if err == io.EOF {
			return
		}
		must(t, err)
		content, err := io.ReadAll(archive)
		must(t, err)
		files[h.Name] = file{kind: h.Typeflag, name: h.Name, mode: h.Mode, owner: h.Uid, content: content, target: h.Linkname}
	}
}

func TestDefaultAndCompatibleImages(t *testing.T) {
	for _, tt := range []struct {
		name, busybox, user, shell string
		dataOwner                  int
	}{
		{"default", "", "65532:65532", "", 65532},
		{"compatible", program(t, elf.EM_X86_64, elf.PT_LOAD), "", "/bin/busybox", 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			archive := build(t, newImage(t, 0o700, tt.busybox))
			if !bytes.Equal(archive.Bytes(), build(t, newImage(t, 0o755, tt.busybox)).Bytes()) {
				t.Error("the archive depends on the builder's directory or umask")
			}
			layout, root := map[string]file{}, map[string]file{}
			unpack(t, archive, layout)
			var (
				all index
				m   manifest
				c   config
			)
			must(t, json.Unmarshal(layout["index.json"].content, &all))
			var names []string
			for _, d := range all.Manifests {
				names = append(names, d.Annotations["io.containerd.image.name"])
			}
			if got, want := strings.Join(names, " "), "docker.io/library/nsqraft:1 docker.io/library/nsqraft:latest"; got != want {
				t.Fatalf("the names for containerd are %q, want %q", got, want)
			}
			must(t, json.Unmarshal(layout[all.Manifests[0].path()].content, &m))
			must(t, json.Unmarshal(layout[m.Config.path()].content, &c))
			for _, layer := range m.Layers {
				r, err := gzip.NewReader(bytes.NewReader(layout[layer.path()].content))
				must(t, err)
				unpack(t, r, root)
			}
			if c.Process.User != tt.user || root["data/"].owner != tt.dataOwner {
				t.Errorf("the user is %q and /data belongs to %d, want %q and %d", c.Process.User, root["data/"].owner, tt.user, tt.dataOwner)
			}
			if sh, wget := root["bin/sh"].target, root["usr/bin/wget"].target; sh != tt.shell || wget != tt.shell {
				t.Errorf("sh links to %q and wget to %q, want %q", sh, wget, tt.shell)
			}
			if nsqd := root[root["nsqd"].target]; string(nsqd.content) != "program" || nsqd.mode != 0o755 {
				t.Errorf("/nsqd is %+v, want the program with mode 0755", nsqd)
			}
		})
	}
}

func TestUnusableBusyboxIsRejected(t *testing.T) {
	for want, path := range map[string]string{
		"dynamically linked":         program(t, elf.EM_X86_64, elf.PT_INTERP),
		"built for EM_AARCH64":       program(t, elf.EM_AARCH64, elf.PT_LOAD),
		"Linux: pgrep, pkill; build": program(t, elf.EM_X86_64, elf.PT_LOAD, "pgrep", "pkill"),
		"not a Linux program":        "image_test.go",
	} {
		if err := newImage(t, 0o755, path).write(io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
