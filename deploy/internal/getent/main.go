// Getent is the getent command of the upstream-compatible image. BusyBox has none.
//
//	getent passwd|group [NAME|ID...]
//	getent hosts|ahosts|ahostsv4 NAME|ADDRESS...
//
// The output and the exit status are those of Alpine Linux: 0 if every key was found, 2 at the first
// key that was not, and 1 for any other error.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

var (
	errUsage    = errors.New("usage: getent passwd|group|hosts|ahosts|ahostsv4 [KEY...]")
	errNotFound = errors.New("key not found")
)

func main() {
	log.SetFlags(0)
	switch err := run(os.Stdout, os.Args[1:]); {
	case errors.Is(err, errNotFound):
		os.Exit(2)
	case err != nil:
		log.Fatalf("getent: %v", err)
	}
}

func run(w io.Writer, args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	database, keys := args[0], args[1:]
	var lookUp func(key string) []string
	switch database {
	case "passwd", "group":
		content, err := os.ReadFile("/etc/" + database)
		if err != nil {
			return err
		}
		entries := parseAccounts(string(content), database == "group")
		if len(keys) == 0 {
			return printLines(w, entries)
		}
		lookUp = func(key string) []string { return findAccount(entries, key) }
	case "hosts":
		lookUp = findHost
	case "ahosts":
		lookUp = func(key string) []string { return findSockets("ip", key) }
	case "ahostsv4":
		lookUp = func(key string) []string { return findSockets("ip4", key) }
	default:
		return errUsage
	}
	for _, key := range keys {
		lines := lookUp(key)
		if len(lines) == 0 {
			return errNotFound
		}
		if err := printLines(w, lines); err != nil {
			return err
		}
	}
	return nil
}

func printLines(w io.Writer, lines []string) error {
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}

// parseAccounts returns the entries of /etc/passwd or /etc/group. A group without members has no
// final colon.
func parseAccounts(content string, groups bool) (entries []string) {
	for line := range strings.SplitSeq(content, "\n") {
		if strings.Count(line, ":") < 3 {
			continue
		}
		if groups {
			line = strings.TrimSuffix(line, ":")
		}
		entries = append(entries, line)
	}
	return entries
}

// findAccount returns the first entry with the ID key or, if key is not a number, with that name.
func findAccount(entries []string, key string) []string {
	field := 0
	if strings.Trim(key, "0123456789") == "" {
		field = 2
	}
	i := slices.IndexFunc(entries, func(entry string) bool { return strings.Split(entry, ":")[field] == key })
	if i < 0 {
		return nil
	}
	return entries[i : i+1]
}

// findHost returns one line with an address, the canonical name and the aliases of a host. It
// prefers an IPv6 address.
func findHost(key string) []string {
	const format = "%-16s  %s  %s"
	if address, err := netip.ParseAddr(key); err == nil {
		names, _ := net.LookupAddr(key)
		if len(names) == 0 {
			return nil
		}
		name := strings.TrimSuffix(names[0], ".")
		return []string{fmt.Sprintf(format, address, name, name)}
	}
	addresses, name := resolve("ip", key)
	if len(addresses) == 0 {
		return nil
	}
	address := addresses[max(0, slices.IndexFunc(addresses, netip.Addr.Is6))]
	return []string{fmt.Sprintf(format, address, name, strings.Join(slices.Compact([]string{name, key}), " "))}
}

// findSockets returns one line for each address of a host and each socket type.
func findSockets(network, key string) (lines []string) {
	addresses, name := resolve(network, key)
	for _, address := range addresses {
		for _, socket := range []string{"STREAM", "DGRAM"} {
			lines = append(lines, fmt.Sprintf("%-15s %-6s %s", address, socket, name))
		}
	}
	return lines
}

// hostsFile resolves names with /etc/hosts only.
var hostsFile = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}}

// resolve returns the addresses of a host, and its canonical name in /etc/hosts or else host. If the
// lookup fails for any reason, it returns no address, because getent has one exit status for all
// such failures.
func resolve(network, host string) (addresses []netip.Addr, name string) {
	addresses, err := net.DefaultResolver.LookupNetIP(context.Background(), network, host)
	if err != nil {
		return nil, ""
	}
	for i := range addresses {
		addresses[i] = addresses[i].Unmap()
	}
	// Docker forwards a CNAME query for a service to the host's name servers, which may not answer.
	name, err = hostsFile.LookupCNAME(context.Background(), host)
	if err != nil {
		return addresses, host
	}
	return addresses, strings.TrimSuffix(name, ".")
}
