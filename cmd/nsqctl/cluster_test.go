package main

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
)

// errorText returns err and its hint, as the user sees them.
func errorText(err error) string {
	if f, ok := err.(*failure); ok {
		return fmt.Sprintf("%v; hint: %s", f.err, f.hint)
	}
	return fmt.Sprint(err)
}

// A member that has lost its disk may wait to join at the address that the cluster has for it.
func TestAddressOfAnUnreachableMemberIsNotTaken(t *testing.T) {
	c := members("n1 leader up", "n2 follower", "n3 unreachable")
	for address, taken := range map[string]bool{"n1:4162": true, "n2:4162": true, "n3:4162": false, "n4:4162": false} {
		if err := addressTaken(c, address); (err != nil) != taken {
			t.Errorf("%s: error %v, want taken = %v", address, err, taken)
		}
	}
}

// A removal is written to the audit log through a member that remains.
func TestRemainingMembersExcludeTheRemovedOne(t *testing.T) {
	c := members("n1 leader up", "n2 follower up", "n3 unreachable", "n4 follower up")
	for gone, want := range map[string][]string{"n1": {"n2:4161", "n4:4161"}, "n2": {"asked:4161"}} {
		if got := remainingMembers(c, "asked:4161", gone); !slices.Equal(got, want) {
			t.Errorf("without %s: %v, want %v", gone, got, want)
		}
	}
}

func TestRecoverySelectsTheMostRecentVoter(t *testing.T) {
	lost := func() *clusterinfo.Cluster {
		c := members("n1 candidate", "n2 candidate", "n3 unreachable", "n4 unreachable", "n5 unreachable")
		c.NodeID = "n1"
		c.Members[0].LastLogIndex, c.Members[1].LastLogIndex = 16, 19
		return c
	}
	behind := lost()
	behind.RecoveredBy = "n2:4162"
	tests := []struct {
		cluster *clusterinfo.Cluster
		wanted  string
		want    string // the survivor, or the error
	}{
		{lost(), "", "n2"},
		{lost(), "n1", "n2 has a more recent log than n1; hint: nsqctl cluster recover n2"},
		{lost(), "n3", "cannot recover from n3: it is not a reachable voter; hint: nsqctl cluster recover n2"},
		{behind, "", "the cluster was already recovered without n1 and now runs at n2:4162; hint: start n1 with an empty --data-path and --join=n2:4162, without --initial-cluster"},
		{members("n1 leader up", "n2 follower up", "n3 unreachable"), "", "2 of 3 voters reachable, and the quorum is 2: there is nothing to recover; hint: see nsqctl cluster status"},
		{members("n1 leader up"), "", "n1 is the only voter and is reachable: there is nothing to recover; hint: see nsqctl cluster status"},
		{members("n1 unreachable", "n2 unreachable", "n3 unreachable", "n4 nonvoter"), "",
			"cannot recover: none of 3 voters is reachable, and only a voter can form the new cluster; hint: start a voter that still has its data; if there is none, start all members with an empty --data-path and run nsqctl cluster restore FILE"},
	}
	for _, tt := range tests {
		got := ""
		if m, err := survivorOf(tt.cluster, tt.wanted); err != nil {
			got = errorText(err)
		} else {
			got = m.ID
		}
		if got != tt.want {
			t.Errorf("requested %q: %s, want %s", tt.wanted, got, tt.want)
		}
	}
	c := lost()
	if got := othersThan(c, c.Members[1]); got != "n1, n3, n4 and n5" {
		t.Errorf("the other members are %s, want n1, n3, n4 and n5", got)
	}
}

func TestRefusedRemovalNamesTheCauseAndTheFix(t *testing.T) {
	for node, tt := range map[string]struct {
		cluster *clusterinfo.Cluster
		want    string
	}{
		"n1": {members("n1 leader up"), "cannot remove n1: it is the last voter; hint: add another member first, or stop this member instead of removing it"},
		"n2": {members("n1 leader up", "n2 follower up", "n3 unreachable"), "the remaining members would have no quorum; hint: start n3 first"},
		"n3": {&clusterinfo.Cluster{NodeID: "n3"}, "n3 has not joined a cluster yet; hint: see nsqctl cluster status"},
	} {
		if _, err := removal(tt.cluster, node); !strings.Contains(errorText(err), tt.want) {
			t.Errorf("remove %s: %s, want %s", node, errorText(err), tt.want)
		}
	}
}

// The error names the cause and the requested file, not the temporary file, which is already deleted.
func TestBackupWriteErrorNamesTheRequestedFile(t *testing.T) {
	err := backupWriteError("nsq.backup", &fs.PathError{Op: "write", Path: "nsq.backup.7.tmp", Err: syscall.ENOSPC})
	if want := "write nsq.backup: no space left on device"; err.Error() != want {
		t.Errorf("%v, want %s", err, want)
	}
}
