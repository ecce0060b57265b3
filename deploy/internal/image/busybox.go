package main

import (
	"bytes"
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// applets are the BusyBox commands that the compatible image provides, by their directory in
// Alpine Linux. They are Alpine's commands, without those that manage hardware, disks, the kernel,
// logins or mail. The list is fixed because a binary for another architecture cannot be asked.
var applets = []struct{ dir, names string }{
	{"bin", `arch ash base64 cat chgrp chmod chown cp date dd df dmesg dnsdomainname echo egrep false fgrep fsync getopt grep
		gunzip gzip hostname ionice iostat ipcalc kill link linux32 linux64 ln ls lzop mkdir mknod mktemp more mount mountpoint
		mpstat mv netstat nice pidof ping ping6 pipe_progress printenv ps pwd rev rm rmdir run-parts sed setpriv sh sleep stat
		stty su sync tar touch true umount uname usleep watch zcat`},
	{"sbin", `arp ifconfig inotifyd ip ipaddr iplink ipneigh iproute iprule iptunnel logread nologin route sysctl syslogd`},
	{"usr/bin", `[ [[ awk basename bc bunzip2 bzcat bzip2 cal cksum clear cmp comm cpio crontab cryptpw cut dc diff dirname dos2unix du
		env expand expr factor fallocate find flock fold free fuser groups hd head hexdump hostid id install ipcrm ipcs killall
		less logger lsof lzcat lzma lzopcat md5sum mkfifo mkpasswd nc nl nmeter nohup nproc nsenter nslookup od passwd paste pgrep
		pkill pmap printf pscan pstree pwdx readlink realpath renice reset resize seq setsid sha1sum sha256sum sha3sum sha512sum
		shred shuf sort split strings sum tac tail tee test time timeout top tr traceroute traceroute6 truncate tty ttysize
		unexpand uniq unix2dos unlink unlzma unlzop unshare unxz unzip uptime uudecode uuencode vi wc wget which whoami whois
		xargs xxd xzcat yes`},
	{"usr/sbin", `add-shell addgroup adduser arping chpasswd chroot crond delgroup deluser killall5 ntpd rdate remove-shell`},
}

var machines = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64, "386": elf.EM_386, "arm": elf.EM_ARM, "riscv64": elf.EM_RISCV}

const busyboxNotice = `This image contains BusyBox, which is licensed under the GNU General Public License, version 2.
If nsqraft's deploy/docker/busybox.sh built it, this directory has the licence, the complete source
and that script, which changes one line of the source. musl-copyright applies to its C library.
Otherwise, the first line of "busybox --help" names the version and the distribution, and:
License: https://busybox.net/license.html
Source: https://busybox.net/downloads/ and the source package of that distribution
`

// busyboxFiles returns the BusyBox binary at path, the links to it, and the licences and source in
// the directory path.doc, if that exists.
func busyboxFiles(path, arch string) ([]file, error) {
	binary, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkStatic(binary, arch), checkApplets(binary)); err != nil {
		return nil, fmt.Errorf("%s: %w; build a suitable BusyBox on %s with: deploy/docker/busybox.sh bin/busybox", path, err, arch)
	}
	const docDir = "usr/share/doc/busybox"
	files := []file{regular("bin/busybox", 0o755, binary), directory(docDir, 0o755, 0), regular(docDir+"/copyright", 0o644, []byte(busyboxNotice))}
	docs, err := readTree(path + ".doc")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, doc := range docs {
		doc.name = docDir + "/" + doc.name
		files = append(files, doc)
	}
	for _, group := range applets {
		for name := range strings.FieldsSeq(group.names) {
			files = append(files, symlink(group.dir+"/"+name, "/bin/busybox"))
		}
	}
	return files, nil
}

// checkApplets returns errIncomplete if the name of an applet does not occur in binary. BusyBox
// stores the names as C strings.
func checkApplets(binary []byte) error {
	var missing []string
	for _, group := range applets {
		for name := range strings.FieldsSeq(group.names) {
			if !bytes.Contains(binary, []byte(name+"\x00")) {
				missing = append(missing, name)
			}
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: %s", errIncomplete, strings.Join(missing, ", "))
	}
	return nil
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

var (
	errDynamic    = errors.New("dynamically linked")
	errIncomplete = errors.New("lacks commands of Alpine Linux")
)
