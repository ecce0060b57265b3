// Package cgroup reads the settings of the process's Linux control group. In each function, root is the root
// file system.
package cgroup

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// MemoryHigh returns the lowest memory.high of the process's cgroup and its visible ancestors, in bytes. Above
// it, the kernel throttles the process. The result is 0 if none is set or readable, as in cgroup v1.
func MemoryHigh(root fs.FS) (lowest int64) {
	dirs, _ := Dirs(root, "memory")
	for _, dir := range dirs {
		high, err := strconv.ParseInt(strings.TrimSpace(Read(root, dir+"/memory.high")), 10, 64) // "max" if unlimited
		if err == nil && high > 0 && (lowest == 0 || high < lowest) {
			lowest = high
		}
	}
	return lowest
}

// Dirs returns the directories of the process's cgroup and its visible ancestors, in the hierarchy that has
// the controller. v1 reports whether that hierarchy is of cgroup v1.
func Dirs(root fs.FS, controller string) (dirs []string, v1 bool) {
	cgroup, v1 := ownCgroup(root, controller)
	for line := range strings.Lines(Read(root, "/proc/self/mountinfo")) {
		top, point, ok := parseMount(line, controller, v1)
		if !ok {
			continue
		}

		// A container sees only its own part of the hierarchy.
		below, ok := strings.CutPrefix(cgroup+"/", strings.TrimSuffix(top, "/")+"/")
		names := strings.Split(below, "/")
		if !ok || slices.Contains(names, "..") {
			continue
		}
		for depth := range names {
			dirs = append(dirs, path.Join(point, path.Join(names[:depth]...)))
		}
	}
	return dirs, v1
}

// ownCgroup returns the process's cgroup in the hierarchy that has the controller.
func ownCgroup(root fs.FS, controller string) (cgroup string, v1 bool) {
	for line := range strings.SplitSeq(Read(root, "/proc/self/cgroup"), "\n") {
		id, rest, _ := strings.Cut(line, ":")
		controllers, name, _ := strings.Cut(rest, ":")
		if lists(controllers, controller) {
			return name, true
		}
		if id == "0" {
			cgroup = name
		}
	}
	return cgroup, false
}

func lists(list, controller string) bool {
	return slices.Contains(strings.Split(list, ","), controller)
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseMount returns the mounted cgroup and the mount point in a line of mountinfo. ok is false unless
// the line describes the hierarchy with the controller.
func parseMount(line, controller string, v1 bool) (top, point string, ok bool) {
	before, after, _ := strings.Cut(line, " - ")
	mount, system := strings.Fields(before), strings.Fields(after)
	if len(mount) < 5 || len(system) < 2 {
		return "", "", false
	}
	ok = system[0] == "cgroup2"
	if v1 {
		ok = system[0] == "cgroup" && lists(system[len(system)-1], controller)
	}
	return mountEscapes.Replace(mount[3]), mountEscapes.Replace(mount[4]), ok
}

// Read returns the file with the given absolute name, or "" if it cannot be read.
func Read(root fs.FS, name string) string {
	text, err := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	if err != nil {
		return ""
	}
	return string(text)
}
