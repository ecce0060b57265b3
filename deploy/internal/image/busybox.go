package main

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// applets are the BusyBox commands that the compatible image provides, by their directory in
// Alpine Linux. The list is fixed because a binary for another architecture cannot be asked.
var applets = []struct{ dir, names string }{
	{"bin", "ash cat chgrp chmod chown cp date dd df echo egrep false fgrep grep gunzip gzip hostname kill ln ls mkdir mktemp " +
		"more mv netstat pidof ping ps pwd rm rmdir sed sh sleep stat sync tar touch true uname usleep watch zcat"},
	{"sbin", "ifconfig ip route"},
	{"usr/bin", "[ awk basename cmp cut diff dirname du env expr find free head id killall less md5sum mkfifo nc nslookup od " +
		"printf readlink realpath seq sha256sum sort tail tee test timeout top tr uniq uptime vi wc wget which whoami xargs yes"},
}

var machines = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64, "386": elf.EM_386, "arm": elf.EM_ARM, "riscv64": elf.EM_RISCV}

const busyboxNotice = `This image contains BusyBox, which is licensed under the GNU General Public License, version 2.
License: https://busybox.net/license.html
Source: https://busybox.net/downloads/ and the source package of the distribution that built the
binary. The first line of "busybox --help" names the version and the distribution.
`

// busyboxFiles returns the layer with the BusyBox binary at path and the links to it.
func busyboxFiles(path, arch string) ([]file, error) {
	binary, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := checkStatic(binary, arch); err != nil {
		return nil, fmt.Errorf("%s: %w; use the binary from Debian's package busybox-static for %s", path, err, arch)
	}
	var files []file
	for _, dir := range []string{"bin", "sbin", "usr", "usr/bin", "usr/share", "usr/share/doc", "usr/share/doc/busybox"} {
		files = append(files, directory(dir, 0o755, 0))
	}
	files = append(files, directory("root", 0o700, 0), regular("bin/busybox", 0o755, binary),
		regular("usr/share/doc/busybox/copyright", 0o644, []byte(busyboxNotice)))
	for _, group := range applets {
		for name := range strings.FieldsSeq(group.names) {
			files = append(files, symlink(group.dir+"/"+name, "/bin/busybox"))
		}
	}
	return files, nil
}

// checkStatic returns an error unless binary runs on arch without shared libraries.
func checkStatic(binary []byte, arch string) error {
	program, err := elf.NewFile(bytes.NewReader(binary))
	switch {
	case err != nil:
		return fmt.Errorf("not a Linux program: %w", err)
	case program.Machine != machines[arch]:
		return fmt.Errorf("built for %v", program.Machine)
	case slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }):
		return errDynamic
	}
	return nil
}

var errDynamic = errors.New("dynamically linked")
