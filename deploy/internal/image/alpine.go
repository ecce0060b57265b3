package main

import (
	"fmt"
	"strings"
)

// An account is a user of Alpine Linux that cannot log in.
type account struct {
	name     string
	uid, gid int
	home     string
}

// accounts omits the user nsq of the default variant, so that "adduser nsq" succeeds.
var accounts = []account{
	{"bin", 1, 1, "/bin"}, {"daemon", 2, 2, "/sbin"}, {"lp", 4, 7, "/var/spool/lpd"}, {"sync", 5, 0, "/sbin"},
	{"shutdown", 6, 0, "/sbin"}, {"halt", 7, 0, "/sbin"}, {"mail", 8, 12, "/var/mail"}, {"news", 9, 13, "/usr/lib/news"},
	{"uucp", 10, 14, "/var/spool/uucppublic"}, {"cron", 16, 16, "/var/spool/cron"}, {"ftp", 21, 21, "/var/lib/ftp"},
	{"sshd", 22, 22, "/dev/null"}, {"games", 35, 35, "/usr/games"}, {"ntp", 123, 123, "/var/empty"},
	{"guest", 405, 100, "/dev/null"}, {"nobody", 65534, 65534, "/"},
}

var groups = []struct {
	name    string
	gid     int
	members string
}{
	{"root", 0, "root"}, {"bin", 1, "root,bin,daemon"}, {"daemon", 2, "root,bin,daemon"}, {"sys", 3, "root,bin"},
	{"adm", 4, "root,daemon"}, {"tty", 5, ""}, {"disk", 6, "root"}, {"lp", 7, "lp"}, {"kmem", 9, ""}, {"wheel", 10, "root"},
	{"floppy", 11, "root"}, {"mail", 12, "mail"}, {"news", 13, "news"}, {"uucp", 14, "uucp"}, {"cron", 16, "cron"},
	{"audio", 18, ""}, {"cdrom", 19, ""}, {"dialout", 20, "root"}, {"ftp", 21, ""}, {"sshd", 22, ""}, {"input", 23, ""},
	{"tape", 26, "root"}, {"video", 27, "root"}, {"netdev", 28, ""}, {"kvm", 34, ""}, {"games", 35, ""}, {"shadow", 42, ""},
	{"www-data", 82, ""}, {"users", 100, "games"}, {"ntp", 123, ""}, {"abuild", 300, ""}, {"utmp", 406, ""},
	{"ping", 999, ""}, {"nogroup", 65533, ""}, {"nobody", 65534, ""},
}

// alpineDirectories lists each directory after its parent.
const alpineDirectories = `bin etc etc/crontabs etc/opt etc/periodic etc/profile.d etc/ssl home lib media mnt opt run run/lock sbin srv
	usr usr/bin usr/lib usr/local usr/local/lib usr/local/share usr/sbin usr/share usr/share/doc
	var var/cache var/lib var/local var/log var/mail var/opt var/spool var/spool/cron`

// periods are the directories in /etc/periodic, with the times at which crond runs their scripts.
var periods = []struct{ name, schedule string }{
	{"15min", "*/15 * * * *"}, {"hourly", "0 * * * *"}, {"daily", "0 2 * * *"}, {"weekly", "0 3 * * 6"}, {"monthly", "0 5 1 * *"},
}

const alpinePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

const profile = "export PATH=" + alpinePath + `
umask 022
for script in /etc/profile.d/*.sh; do
    [ ! -r "$script" ] || . "$script"
done
unset script
`

// alpineFiles returns the directories, users and configuration files that scripts written for
// Alpine Linux rely on. Alpine is the base of upstream NSQ's image.
func alpineFiles() (files []file) {
	for dir := range strings.FieldsSeq(alpineDirectories) {
		files = append(files, directory(dir, 0o755, 0))
	}
	passwd, shadow := []byte("root:x:0:0:root:/root:/bin/sh\n"), []byte("root:*::0:::::\n")
	for _, a := range accounts {
		passwd = fmt.Appendf(passwd, "%s:x:%d:%d:%[1]s:%[4]s:/sbin/nologin\n", a.name, a.uid, a.gid, a.home)
		shadow = fmt.Appendf(shadow, "%s:!::0:::::\n", a.name)
	}
	var group, crontab []byte
	for _, g := range groups {
		group = fmt.Appendf(group, "%s:x:%d:%s\n", g.name, g.gid, g.members)
	}
	for _, p := range periods {
		files = append(files, directory("etc/periodic/"+p.name, 0o755, 0))
		crontab = fmt.Appendf(crontab, "%s run-parts /etc/periodic/%s\n", p.schedule, p.name)
	}
	return append(files,
		directory("root", 0o700, 0), directory("var/empty", 0o555, 0), directory("var/tmp", 0o1777, 0),
		regular("etc/passwd", 0o644, passwd), regular("etc/group", 0o644, group), regular("etc/shadow", 0o640, shadow),
		regular("etc/crontabs/root", 0o600, crontab), regular("etc/profile", 0o644, []byte(profile)),
		regular("etc/nsswitch.conf", 0o644, []byte("hosts: files dns\n")),
		regular("etc/services", 0o644, []byte("ssh 22/tcp\ndomain 53/tcp\ndomain 53/udp\nhttp 80/tcp\nhttps 443/tcp\n")),
		regular("etc/shells", 0o644, []byte("/bin/sh\n/bin/ash\n")),
		symlink("etc/ssl/cert.pem", "certs/ca-certificates.crt"),
		symlink("var/lock", "../run/lock"), symlink("var/run", "../run"), symlink("var/spool/cron/crontabs", "../../../etc/crontabs"),
	)
}
